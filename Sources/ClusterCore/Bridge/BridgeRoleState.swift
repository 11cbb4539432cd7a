/// The role of the local Galera site in a bridge, or its step in a change of role.
public enum BridgeRoleState: Sendable, Hashable {
    /// The leader is not known yet, or no Galera node is usable. The agent leaves the site unchanged.
    case waiting
    /// The site is a standby that applies the log, or is becoming one.
    case following(StandbySiteStep)
    /// This agent leads, and its site is becoming the primary.
    case promoting(SitePromotionStep, term: Term)
    /// The site is the primary: it takes writes, which the agent captures into the log.
    case sourcing(SiteCaptureStep, term: Term)
    /// The primary site is stopping writes for a switchover.
    case draining(SiteDrainStep, term: Term, target: NodeNumber?)
    /// This agent no longer leads. Its site is made read-only, and waits for a leader to be known.
    case fenced(reason: String)
    /// The site has transactions that the log lacks. They are exported; it stays read-only and does not replicate.
    case diverged(reason: String)
    /// The site cannot catch up from the log, and needs a fresh copy of the data.
    case needsCopy(CopyNeed)
    /// The site may hold the writes of a drill. Its agent stores the log, but applies nothing.
    case drilling
    case stopped

    /// The name of the state in `/status`.
    public var name: String { self == .drilling ? Self.drillingName : serving.rawValue }
    public static let drillingName: String = "drilling"

    public var serving: DatabaseServingState {
        switch self {
        // Earlier releases could not decode a state of its own.
        case .waiting, .drilling: .recovering
        case .following(.running): .replica
        case .following(.faulted): .faulted
        case .following: .recovering
        case .promoting: .promoting
        case .sourcing: .primary
        case .draining: .draining
        case .fenced: .fencing
        case .diverged: .diverged
        case .needsCopy: .provisioning
        case .stopped: .down
        }
    }

    /// Whether the site's capture or its replica channel is running.
    public var isRunning: Bool {
        switch self {
        case .following(.running), .sourcing(.running, _): true
        case .waiting, .following, .promoting, .sourcing, .draining, .fenced, .diverged, .needsCopy, .drilling,
            .stopped:
            false
        }
    }

    /// Why the site cannot fulfil its role; nil if it does, or is about to.
    public var trouble: String? {
        switch self {
        case .following(.faulted(_, let reason)), .following(.searching(let reason)), .fenced(let reason),
            .diverged(let reason), .sourcing(.searching(let reason), _):
            reason
        case .needsCopy(let need): need.description
        case .drilling: "a drill is in progress, which `wolfscale drill end` there ends"
        case .waiting, .following, .promoting, .sourcing, .draining, .stopped: nil
        }
    }
}

/// The steps that make a site a replicating standby. The first two are skipped when only its channel is restarted.
public enum StandbySiteStep: Sendable, Hashable {
    /// `read_only` is switched on at every node.
    case closing
    /// The site's history is compared with the log.
    case comparing(GaleraNodeID)
    /// Earlier replica channels are removed from all nodes.
    case clearing(GaleraNodeID)
    case starting(GaleraNodeID)
    case running(GaleraNodeID)
    /// The applier failed on a transaction, and waits for an administrator.
    case faulted(GaleraNodeID, reason: String)
    /// No Galera node is usable, or the agent pauses after a failed attempt.
    case searching(reason: String)

    var endpoint: GaleraNodeID? {
        switch self {
        case .comparing(let id), .clearing(let id), .starting(let id), .running(let id), .faulted(let id, _): id
        case .closing, .searching: nil
        }
    }
}

public enum SitePromotionStep: Sendable, Hashable {
    /// The agent checks that the site has everything that the log has committed.
    case comparing(GaleraNodeID)
    /// The site applies the entries that earlier terms committed.
    case applying(GaleraNodeID)
    /// The bridge's replica channels are removed from all nodes.
    case clearing
    /// The binlog capture connects to this endpoint.
    case connecting(GaleraNodeID)
    /// `read_only` is switched off.
    case opening(GaleraNodeID)
}

public enum SiteCaptureStep: Sendable, Hashable {
    case connecting(GaleraNodeID)
    case running(GaleraNodeID)
    case searching(reason: String)
}

public enum SiteDrainStep: Sendable, Hashable {
    /// `read_only` is switched on at every node.
    case closing(GaleraNodeID)
    /// The site's remaining writes are captured and committed in the log.
    case settling(GaleraNodeID)
    /// Leadership is being transferred to the other site.
    case handingOver(GaleraNodeID)
    /// The site is made writable again, because the switchover failed.
    case reopening(GaleraNodeID)
}
