/// The body of `POST /cluster/import`.
public struct ImportRequest: Sendable, Hashable, Codable {
    public enum Action: String, Sendable, Hashable, Codable {
        case start, status, finish, abort
    }

    public var action: Action
    /// For `start`: the `host:port` of the server to import from.
    public var from: String?
    public var user: String?
    public var password: String?
    public var usesTLS: Bool?
    /// The databases to import. If omitted, all databases and the accounts are imported.
    public var databases: [String]?
    /// For `finish`: skips the final row comparison between the source and the cluster.
    public var skipComparison: Bool?
    /// For `abort`: keeps the data that was already imported.
    public var keepData: Bool?

    enum CodingKeys: String, CodingKey {
        case action, from, user, password, databases
        case usesTLS = "tls"
        case skipComparison = "skip_comparison"
        case keepData = "keep_data"
    }

    public init(
        _ action: Action, from: String? = nil, user: String? = nil, password: String? = nil, usesTLS: Bool? = nil,
        databases: [String]? = nil, skipComparison: Bool? = nil, keepData: Bool? = nil
    ) {
        self.action = action
        self.from = from
        self.user = user
        self.password = password
        self.usesTLS = usesTLS
        self.databases = databases
        self.skipComparison = skipComparison
        self.keepData = keepData
    }
}

/// The progress of an import from a running server.
public struct ImportStatus: Sendable, Hashable, Codable {
    public enum Phase: String, Sendable, Hashable, Codable {
        case none, copying, following, finished
    }

    public var phase: Phase
    /// The `host:port` of the server being imported.
    public var from: String?
    /// A human-readable description of the import's current step.
    public var step: String?
    public var copiedMB: UInt64?
    public var totalMB: UInt64?
    /// The number of source transactions replicated since this leader took office.
    public var transactions: Int?
    /// The source's position up to which everything has been imported.
    public var position: String?
    public var sourcePosition: String?
    /// How long the cluster has been behind the source; omitted while it is caught up.
    public var behindSeconds: Double?
    /// Whether the cutover requested by `finish` is in progress.
    public var isFinishing: Bool?
    /// The error that blocks the import, which is retried continuously.
    public var failure: String?
    /// Notes on what the import skipped.
    public var notes: [String]

    enum CodingKeys: String, CodingKey {
        case phase, from, step, transactions, position, failure, notes
        case copiedMB = "copied_mb"
        case totalMB = "total_mb"
        case sourcePosition = "source_position"
        case behindSeconds = "behind_seconds"
        case isFinishing = "finishing"
    }

    public init(phase: Phase, from: String? = nil) {
        self.phase = phase
        self.from = from
        notes = []
    }
}
