public enum BridgeRoleInput: RoleMachineInput, Sendable, Hashable {
    case leadership(LocalLeadershipState)
    /// The best Galera node to use has changed. If none is usable, it is nil and `reason` explains why.
    case endpoint(GaleraNodeID?, reason: String)
    case finished(UInt64, BridgeActionResult)
    /// The binlog stream from the captured Galera node has ended.
    case captureLost(reason: String)
    /// The replica channel on that endpoint is missing, or has stopped with an error that a restart may fix.
    case channelLost(GaleraNodeID, reason: String)
    /// The applier on that endpoint stopped at a transaction that it can't apply. Nothing is skipped.
    case applierStopped(GaleraNodeID, reason: String)
    /// A planned switchover: stop writes, drain, then transfer leadership to `target` (nil: the most caught-up site).
    case stepDown(target: NodeNumber?)
    /// A forced switchover: abandon uncaptured writes, fence the reachable nodes, then make `target` the leader.
    case abandon(target: NodeNumber?)
    /// The leadership transfer failed, so this node still leads.
    case handOverFailed(reason: String)
    /// Another site took over by force, and the two logs differ from this LSN on. This site's later transactions are
    /// orphans.
    case logDiverged(at: LSN)
    /// The diverged local log follows the cluster's again, from their last common entry.
    case logRejoined
    /// An administrator has fixed the applier's error or resolved the orphans, so replication is tried again.
    case retry
    /// The site needs the primary site's data, or is getting it. It stays read-only until a ``retry``, which is ignored
    /// while the data is being replaced.
    case needsCopy(CopyNeed)
    /// The reload or the resynchronisation has ended in any way, so the site is compared with the log again.
    case replacementEnded
    /// This standby site is set aside for a drill. While that is open, its nodes are writable for test clients.
    case drill(isOpen: Bool)
    /// The drill's writes are discarded, so the site may follow or lead again.
    case drillEnded
    case stop
}

public typealias BridgeEffects = RoleMachineEffects<BridgeAction, BridgeNoticeKind>
public typealias BridgeNotice = RoleEventHistoryEntry<BridgeNoticeKind>

/// What happened to the Galera site. The raw values appear in the event history.
public enum BridgeNoticeKind: String, Sendable, Hashable {
    case capturing, captureLost, following, channelLost, applierStopped, promoted, drained, drainFailed, fenced,
        diverged, needsCopy, noEndpoint
}

/// Identifies a Galera node of this site while the agent runs. The configured nodes come first, counted from 0.
public struct GaleraNodeID: Sendable, Hashable, Comparable, CustomStringConvertible {
    public var index: Int
    public init(_ index: Int) { self.index = index }
    public var description: String { "#\(index)" }
    public static func < (a: GaleraNodeID, b: GaleraNodeID) -> Bool { a.index < b.index }
}

/// An operation on the Galera site. It returns `.done` on success, unless stated otherwise.
public enum BridgeAction: Sendable, Hashable {
    /// Stops the capture and sets `read_only` on every node. Fails if a node of the primary component is unreachable.
    case close
    /// Waits for the lease, if one is required, and turns `read_only` off on every reachable node.
    case open
    /// Compares the site's history at this endpoint with the committed log. Returns `.compared`.
    ///
    /// A promotion passes a nonzero LSN, to check that the site has the log through there. If the site was the last
    /// primary, its uncaptured writes are then not orphans, because they can still be captured.
    case compare(GaleraNodeID, through: LSN)
    /// Writes the site's transactions that are missing from the log to `<data_dir>/orphans/`.
    case exportOrphans(GaleraNodeID)
    /// Removes the bridge's replica channels from all nodes. Succeeds only with proof that none can still apply.
    case clearChannels
    /// Starts the site's only replica channel on this endpoint, after checking its GTID position.
    case startChannel(GaleraNodeID)
    /// Waits until this endpoint has applied the log through this LSN.
    case awaitApplied(GaleraNodeID, through: LSN)
    /// Reads this endpoint's binlog from where the log ends, after checking that the endpoint has reached that
    /// position.
    ///
    /// Returns `.compared` if the whole site has lost transactions: with `.needsCopy` if they are its own, and with
    /// `.contained(complete: false)` if another site wrote them.
    case startCapture(GaleraNodeID, term: Term)
    /// Waits until every transaction in any node's binlog is captured and committed in the log.
    case settle
    /// Waits before the next attempt.
    case pause
}

public enum BridgeActionResult: Sendable, Hashable {
    case done
    case compared(SiteToLogComparison)
    /// The replica channel was not started, because an administrator must first correct what stopped the last one.
    case applierStopped(reason: String)
    case failed(reason: String)

    /// Why an action did not have the expected result.
    var failureReason: String { if case .failed(let reason) = self { reason } else { "unexpected result: \(self)" } }
}

/// How a site's history relates to the committed log.
public enum SiteToLogComparison: Sendable, Hashable {
    /// All of the site's transactions are in the log, or can still be captured. `complete` means that the site has the
    /// log through the requested LSN.
    case contained(complete: Bool)
    /// The site has transactions that are missing from the committed log and may no longer be captured.
    case orphans([GTID])
    /// The site lacks transactions that the log cannot supply.
    case needsCopy(CopyNeed)
}
