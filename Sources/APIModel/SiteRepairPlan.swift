/// The response of `GET /bridge/repair`: what would make a bridge's site right.
public struct SiteRepairPlan: Sendable, Hashable, Codable {
    public enum Action: String, Sendable, Hashable, Codable, CaseIterable {
        /// `POST /bridge/retry`
        case retry
        /// `POST /bridge/retry` with `accept_orphans`
        case keepOwnWrites = "keep_own_writes"
        /// `POST /orphans/{name}/apply` or `/discard`
        case resolveOrphans = "resolve_orphans"
        /// `POST /cluster/verify` with `repair`, for ``SiteRepairPlan/tables``
        case repairTables = "repair_tables"
        /// `POST /bridge/adopt`
        case adopt
        /// `POST /bridge/resync`
        case resync
        /// `POST /bridge/reload`
        case reload
    }

    /// The `node.id` of the agent at which the actions run. A primary site's problem may need them at a standby site.
    public var member: String
    /// Whether that agent's site is the primary, or is becoming it.
    public var isPrimary: Bool
    @ExplicitJSONNull public var problem: Problem?
    /// The alternatives, the cheapest first. The next one is for when the one before is refused, or does not help.
    public var actions: [Action] = []
    /// The tables that are known to differ, as `schema.table`. If there are none, all tables are compared.
    public var tables: [String] = []
    /// Why the actions need an administrator's explicit consent; omitted if nothing can be lost.
    public var caution: String?
    /// What the site is busy with; omitted if it is idle. There are no actions meanwhile.
    public var progress: String?

    /// The ``progress`` for the second after a change of state, in which a site reports no problem yet.
    public static let settling: String = "changing its state"

    enum CodingKeys: String, CodingKey {
        case member, problem, actions, tables, caution, progress
        case isPrimary = "is_primary"
    }

    public init(member: String, isPrimary: Bool, problem: Problem?) {
        self.member = member
        self.isPrimary = isPrimary
        self.problem = problem
    }

    /// Whether the agent is working on the site, so that an administrator need only wait.
    public var isWaiting: Bool { progress != nil || actions.isEmpty && problem != nil && problem?.advice == nil }
    /// Whether nothing is known to be wrong. Only a comparison of all tables could still find a difference.
    public var isSound: Bool { problem == nil && progress == nil && !actions.contains { $0 != .repairTables } }
}
