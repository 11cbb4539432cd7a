/// The optional body of `POST /bridge/leave`.
public struct SiteRemovalRequest: Sendable, Hashable, Codable {
    /// Only reports what would be removed.
    public var dryRun: Bool?
    /// Leaves the nodes' GTID settings as they are, because native replication relies on them.
    public var keepSettings: Bool?
    /// A node of the primary site, from which this standby site replicates natively afterwards.
    public var source: SiteAdoptionRequest.Source?

    enum CodingKeys: String, CodingKey {
        case source
        case dryRun = "dry_run"
        case keepSettings = "keep_settings"
    }

    public init(dryRun: Bool? = nil, keepSettings: Bool? = nil, source: SiteAdoptionRequest.Source? = nil) {
        self.dryRun = dryRun
        self.keepSettings = keepSettings
        self.source = source
    }
}

/// The response of `POST /bridge/leave`. In a dry run it reports what would happen.
public struct SiteRemovalReport: Sendable, Hashable, Codable {
    /// The agent's `node.id`.
    public var member: String
    /// The steps that the agent has taken, in the imperative.
    public var steps: [String] = []
    /// What an agent cannot remove, each as an instruction for the administrator.
    public var remaining: [String] = []
    /// The steps that have failed, each with its remedy.
    public var failures: [String] = []

    public init(member: String) { self.member = member }
}
