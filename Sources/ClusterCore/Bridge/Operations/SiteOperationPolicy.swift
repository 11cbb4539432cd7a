/// Decides what is done to a site: whether a request may start, whether the running operation may continue, and which
/// automatic operations are due. (I29, decision 71)
///
/// Each switch is exhaustive, so a new request or operation does not compile until each of its pairs has an answer.
public struct SiteOperationPolicy: Sendable, Hashable {
    public enum Continuation: Sendable, Hashable {
        case proceed
        /// No further attempt begins while this reason holds.
        case wait(because: String)
        /// The operation skips to its last steps, and so finishes early.
        case windDown(because: String)
        /// The operation stops, and does not count as finished.
        case abandon(because: String)
    }

    public let facts: SiteFacts

    /// For how long the primary site must be lost before that ends a drill.
    public static let primaryLossMin: Duration = .seconds(5)

    public init(_ facts: SiteFacts) { self.facts = facts }

    /// Why this site cannot get the primary site's data now; nil if it can.
    public var transferObstacle: String? {
        if facts.delay == .held { return Self.heldObstacle(at: facts.id) }
        return sourceObstacle
    }

    /// Why no primary site is there to be copied or compared with; nil if one is.
    public var sourceObstacle: String? {
        switch (facts.authority, facts.primary) {
        case (_, .none): "there is no other site to copy the data from; `wolfscale members` lists the sites"
        case (.elected, .answers(let id, _)) where isPrimary, (.sole, .answers(let id, _)) where isPrimary,
            (.elected, .silent(let id)) where isPrimary, (.sole, .silent(let id)) where isPrimary:
            "this is the primary site, whose data the standby site gets. Run this command on \(id)"
        case (.elected, _), (.sole, _): "this site leads. Let the other one lead first: wolfscale switchover"
        case (.interim, _): "the primary site's agent is being replaced; try again when `wolfscale status` is healthy"
        case (.standby, .silent(let id)): "\(id) does not answer; see `wolfscale status` there"
        // A site that is being promoted may be waiting for purged binlogs. A transfer unblocks it too.
        case (.standby, .answers(_, .primary)), (.standby, .answers(_, .promoting)): nil
        case (.standby, .answers(let id, let state)):
            "the site of \(id) is \(state). Only the primary site can be copied; try again when `wolfscale status` shows one"
        }
    }

    private var isPrimary: Bool { facts.state.serving == .primary }

    public static func heldObstacle(at id: String) -> String {
        "\(id) is held, and a new copy would replace its delayed data. Run `wolfscale delay resume` there first"
    }

    public static let holdObstacle: String =
        "this member's data is being replaced with the primary's, which a hold cannot stop. For older data, use "
        + "`wolfscale restore --table` with a backup"

    // MARK: May the running operation continue?

    public var continuation: Continuation {
        switch facts.running {
        case .reload?, .resync?: transferContinuation
        case .adoption?:
            facts.authority.leadsForOwnSite ? .abandon(because: "this site has become the primary") : .proceed
        case .drill(.testing)?: reasonToEndDrill.map { .windDown(because: $0) } ?? .proceed
        case .drill(.discarding)?, .drill(.stuck)?, .drill(.finishing)?, nil: .proceed
        }
    }

    private var transferContinuation: Continuation {
        if hasTakenOver { return .abandon(because: "this site has taken over") }
        if let obstacle = transferObstacle { return .wait(because: obstacle) }
        return facts.isAutomatic && facts.isPaused ? .wait(because: "repairs are paused") : .proceed
    }

    /// Whether the site is the primary, or must become it as it is. An elected site gives leadership up instead.
    private var hasTakenOver: Bool {
        facts.state.serving == .primary || facts.authority == .sole && facts.isWholeButUncompared
    }

    private var reasonToEndDrill: String? {
        if facts.hasDrillExpired { return "its time limit expired" }
        if facts.authority == .sole { return "this site has taken over" }
        if facts.isPrimaryUnproven { return "the primary site ships nothing until this site is resynchronised" }
        if facts.primaryLostFor >= Self.primaryLossMin { return "the primary site is lost" }
        // The primary site keeps the entries that this site has not applied, and stops shipping when its log is full.
        return facts.isBacklogLarge ? "its backlog has reached half of wal.max_size_mb" : nil
    }

    // MARK: Which automatic operation is due?

    /// An operation that is due still surveys the sites, and may then find that it does not apply.
    public func isDue(_ operation: AutomaticOperation) -> Bool {
        switch operation {
        case .resumeResync:
            facts.unfinishedResync != nil && facts.running == nil && (!facts.hasTransferFailed || hasTakenOver)
        // Only this operation replaces data that a site still has, so it alone would end a delay.
        case .resync:
            mayLoad(.resync) && facts.needsResync && facts.isReadyForResync && facts.hasUsableNode
                && facts.delay == .off && isPrimaryWritable && facts.tablesInDoubtAtPrimary.isEmpty
        case .load: mayLoad(.reload) && facts.state.serving == .provisioning && facts.hasUsableNode
        case .loadRebuiltSite: mayLoad(.reload) && facts.isRebuilt
        case .adopt: mayStartAutomatically(.adopt) && facts.awaitsAdoption && facts.hasUsableNode
        }
    }

    // MARK: May tables be compared and repaired without a command?

    /// Why the site cannot ask the primary site to compare a table now; nil if it can.
    public var obstacleToAutomaticComparison: AutomaticRepairObstacle? {
        if facts.isPaused { return .paused }
        if facts.delay != .off { return .delayed }
        if facts.running != nil || facts.state.serving != .replica || facts.hasAlarm || facts.isUnproven {
            return .siteIsBusy
        }
        return isPrimaryWritable && !facts.isPrimaryUnproven && !facts.isSwitchingOver ? nil : .noProvenPrimary
    }

    /// Why a table that differs is not repaired now; nil if it is. A node that rejoins by IST would keep its wrong rows.
    public var obstacleToAutomaticRepair: AutomaticRepairObstacle? {
        obstacleToAutomaticComparison ?? (facts.areAllNodesSynced ? nil : .nodeIsNotSynced)
    }

    private var isPrimaryWritable: Bool { if case .answers(_, .primary) = facts.primary { true } else { false } }

    private func mayLoad(_ request: SiteRequest) -> Bool {
        mayStartAutomatically(request) && !facts.hasTransferFailed && facts.unfinishedResync == nil
    }

    /// Only an administrator may give up on a drill's snapshot.
    private func mayStartAutomatically(_ request: SiteRequest) -> Bool {
        guard !facts.isPaused, facts.running != .drill(.stuck) else { return false }
        switch decide(request) {
        case .start, .replace: return true
        case .join, .refuse: return false
        }
    }
}
