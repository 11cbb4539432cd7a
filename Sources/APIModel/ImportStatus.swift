/// The body of `POST /cluster/import`.
public struct ImportRequest: Sendable, Hashable, Codable {
    public enum Action: String, Sendable, Hashable, Codable {
        case start, status, finish, abort
    }

    public var action: Action
    /// `start`: `host:port` of the running server.
    public var from: String?
    public var user: String?
    public var password: String?
    public var usesTLS: Bool?
    /// All of them, and the accounts, when missing.
    public var databases: [String]?
    /// `finish`: the rows need not be compared first.
    public var skipComparison: Bool?
    /// `abort`: what was copied stays in the cluster.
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

/// How far an import from a running server is.
public struct ImportStatus: Sendable, Hashable, Codable {
    public enum Phase: String, Sendable, Hashable, Codable {
        case none, copying, following, finished
    }

    public var phase: Phase
    /// `host:port` of the source.
    public var from: String?
    /// What is being done, in words.
    public var step: String?
    public var copiedMB: UInt64?
    public var totalMB: UInt64?
    /// Transactions of the source that were taken over since this leader began.
    public var transactions: Int?
    /// Everything of the source through here is in the cluster.
    public var position: String?
    public var sourcePosition: String?
    /// How long the cluster has been behind the source; missing while it is not.
    public var behindSeconds: Double?
    /// Somebody has asked to finish, and that is under way.
    public var isFinishing: Bool?
    /// What stands in the way. The import is tried again all the time.
    public var failure: String?
    /// What was left out.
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
