/// All that the ``SiteOperationPolicy`` knows about a site. The defaults describe a healthy, idle standby site.
public struct SiteFacts: Sendable, Hashable {
    /// The other site from which this one gets its data.
    public enum PrimarySite: Sendable, Hashable {
        /// The bridge has no other site.
        case none
        case silent(id: String)
        case answers(id: String, DatabaseServingState)
    }

    public enum Delay: Sendable, Hashable, CaseIterable {
        /// The site has no delay, or an administrator has suspended it.
        case off
        case scheduled
        case held
    }

    /// The `node.id` of the site's agent.
    public var id: String
    public var state: BridgeRoleState
    public var primary: PrimarySite
    public var authority: SiteAuthority = .standby
    /// Whether a switchover has lent a vote, so that this site may be the primary in a moment.
    public var isSwitchingOver: Bool = false
    public var delay: Delay = .off
    /// Whether an administrator has paused the automatic repairs.
    public var isPaused: Bool = false

    // MARK: Operations

    public var running: SiteOperation?
    /// Whether the agent has started the running operation without a command.
    public var isAutomatic: Bool = false
    /// Whether the latest reload or resynchronisation has used up its attempts.
    public var hasTransferFailed: Bool = false
    /// How far a resynchronisation had come that has begun and not ended; nil if there is none.
    public var unfinishedResync: SiteOperation.TransferPhase?

    // MARK: The site's data

    public var hasUsableNode: Bool = true
    public var areAllNodesSynced: Bool = true
    /// Whether the site has a problem from which its rows may differ, such as a replication filter.
    public var hasAlarm: Bool = false
    public var isUnproven: Bool = false
    public var isPrimaryUnproven: Bool = false
    /// Whether the agent's log begins after what the site has applied.
    public var hasLogGap: Bool = false
    /// The tables in which the sites are known to differ, while nothing shows that the primary site is the right one.
    public var tablesInDoubtAtPrimary: [String] = []
    /// Whether the site has applied all of the committed log.
    public var isCaughtUp: Bool = true
    /// Whether the site's orphans were applied or discarded, but could not be undone.
    public var hasLeftoverOrphans: Bool = false
    public var awaitsAdoption: Bool = false
    /// Whether the site's nodes all belong to a cluster that the membership does not have.
    public var isRebuilt: Bool = false

    // MARK: The limits of a drill

    public var hasDrillExpired: Bool = false
    /// For how long a witness and the other sites' reports have shown that no site can lead.
    public var primaryLostFor: Duration = .zero
    /// Whether the entries that the site has yet to apply fill half of `wal.max_size_mb`.
    public var isBacklogLarge: Bool = false

    public init(id: String, state: BridgeRoleState, primary: PrimarySite) {
        self.id = id
        self.state = state
        self.primary = primary
    }

    /// Whether the site or the primary site may differ from the log. A site that awaits its adoption is loaded instead.
    public var needsResync: Bool { !awaitsAdoption && (isUnproven || isPrimaryUnproven) }

    /// Whether the site has applied what the log has, and has resolved the orphans that its binlogs show.
    public var isReadyForResync: Bool {
        switch state {
        case .following(.running): isUnproven || isCaughtUp
        case .following(.faulted), .needsCopy: true
        case .diverged: hasLeftoverOrphans
        case .waiting, .following, .promoting, .sourcing, .draining, .fenced, .drilling, .stopped: false
        }
    }

    /// Whether the site is fenced only until it has been compared, and still has all its own rows.
    public var isWholeButUncompared: Bool {
        guard case .needsCopy(let need) = state, !hasLogGap else { return false }
        switch running {
        case .reload(let phase)?: return phase == .optional
        case .resync(let phase)?: return phase != .writing
        case .adoption?, .drill?, nil: return need == .unproven || unfinishedResync.map { $0 != .writing } == true
        }
    }
}
