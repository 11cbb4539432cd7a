/// The optional body of `POST /bridge/adopt`.
public struct SiteAdoptionRequest: Sendable, Hashable, Codable {
    /// A server of the primary site, and a replication account there.
    public struct Source: Sendable, Hashable, Codable {
        public var host: String
        public var port: Int
        public var user: String
        public var password: String
        public var tls: Bool?

        public init(host: String, port: Int, user: String, password: String, tls: Bool?) {
            self.host = host
            self.port = port
            self.user = user
            self.password = password
            self.tls = tls
        }
    }

    /// Only reports which channels would be removed.
    public var dryRun: Bool?
    /// The name of the channel that comes from the primary site, if the agent cannot tell.
    public var channel: String?
    /// Where to catch up from, if the site has no working channel any more.
    public var source: Source?

    enum CodingKeys: String, CodingKey {
        case channel, source
        case dryRun = "dry_run"
    }

    public init(dryRun: Bool? = nil, channel: String? = nil, source: Source? = nil) {
        self.dryRun = dryRun
        self.channel = channel
        self.source = source
    }
}

/// The response of `GET` and `POST /bridge/adopt`.
public struct SiteAdoptionStatus: Sendable, Hashable, Codable {
    public var state: SiteDataReloadStatus.State
    public var step: String
    @ExplicitJSONNull public var failure: String?
    /// The native channels that were removed, or that would be after a dry run.
    public var channels: [String]
    /// After a dry run, what the site loses with those channels.
    public var warnings: [String] = []

    public init(
        state: SiteDataReloadStatus.State = .none, step: String = "", failure: String? = nil, channels: [String]
    ) {
        self.state = state
        self.step = step
        self.failure = failure
        self.channels = channels
    }
}

/// The optional body of `POST /bridge/reload` and `POST /bridge/resync`.
public struct SiteReloadRequest: Sendable, Hashable, Codable {
    /// Only reports what would be replaced.
    public var dryRun: Bool?
    /// The `node.id` of this site's agent. It allows replacing this site's data although the primary site is empty.
    public var replace: String?

    enum CodingKeys: String, CodingKey {
        case replace
        case dryRun = "dry_run"
    }

    public init(dryRun: Bool? = nil, replace: String? = nil) {
        self.dryRun = dryRun
        self.replace = replace
    }
}

/// What a reload would drop, beside what it would load.
public struct SiteReloadPreview: Sendable, Hashable, Codable {
    public struct Contents: Sendable, Hashable, Codable {
        /// The names of the largest databases.
        public var databases: [String]
        public var tables: Int
        /// The server's estimate for rows and indexes.
        public var bytes: UInt64

        public init(databases: [String], tables: Int, bytes: UInt64) {
            self.databases = databases
            self.tables = tables
            self.bytes = bytes
        }
    }

    public var replaced: Contents
    public var source: Contents
    /// The servers that replicate from this site, and so repeat the reload.
    public var replicas: [String]

    public init(replaced: Contents, source: Contents, replicas: [String]) {
        self.replaced = replaced
        self.source = source
        self.replicas = replicas
    }
}

/// The response of `POST /bridge/cancel`.
public struct SiteCancellation: Sendable, Hashable, Codable {
    /// What was cancelled, such as `a resynchronisation`.
    public var operation: String

    public init(operation: String) { self.operation = operation }
}
