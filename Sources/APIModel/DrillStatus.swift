/// The body of `POST /drill/start`.
public struct DrillStartRequest: Sendable, Hashable, Codable {
    /// After how many seconds the drill ends automatically. For a drill in progress, this sets a new limit.
    public var seconds: Int?
    public var dryRun: Bool?
    /// False skips the comparison of the sites at the end.
    public var compare: Bool?

    public static let defaultSeconds: Int = 3_600
    public static let secondsRange: ClosedRange<Int> = 1...(7 * 86_400)

    enum CodingKeys: String, CodingKey {
        case seconds, compare
        case dryRun = "dry_run"
    }

    public init(seconds: Int? = nil, dryRun: Bool? = nil, compare: Bool? = nil) {
        (self.seconds, self.dryRun, self.compare) = (seconds, dryRun, compare)
    }
}

/// The body of `POST /drill/end`.
public struct DrillEndRequest: Sendable, Hashable, Codable {
    /// False skips the comparison of the sites.
    public var compare: Bool?

    public init(compare: Bool? = nil) { self.compare = compare }
}

/// The response of `GET /drill`: the state of a site's latest drill, and its report once that has ended.
public struct DrillStatus: Sendable, Hashable, Codable {
    public enum State: String, Sendable, Hashable, Codable {
        /// The site has never had a drill.
        case none
        case preparing
        /// The site is writable for test clients.
        case open
        case discarding
        case catchingUp = "catching_up"
        case comparing
        case finished

        /// Whether the site applies nothing from the log, and may hold test data.
        public var isSetAside: Bool { self == .preparing || self == .open || self == .discarding }
    }

    /// What the end of a drill has changed back.
    public struct Discarded: Sendable, Hashable, Codable {
        /// The row changes and the statements in the drill's binlog; nil if that was not complete.
        public var rowChanges: Int?
        public var statements: Int?
        /// The tables that were compared with the snapshot, and those that were loaded from it again.
        public var tablesScanned: Int = 0
        public var tablesReloaded: Int = 0

        enum CodingKeys: String, CodingKey {
            case statements
            case rowChanges = "row_changes"
            case tablesScanned = "tables_scanned"
            case tablesReloaded = "tables_reloaded"
        }

        public init() {}
    }

    /// How many seconds each step took; nil for a step that has not ended.
    public struct Seconds: Sendable, Hashable, Codable {
        public var preparing: Double?
        public var open: Double?
        public var discarding: Double?
        public var catchingUp: Double?
        public var comparing: Double?

        enum CodingKeys: String, CodingKey {
            case preparing, open, discarding, comparing
            case catchingUp = "catching_up"
        }
    }

    public var state: State = .none
    /// RFC 3339, UTC.
    public var startedAt: String?
    public var expiresAt: String?
    public var finishedAt: String?
    /// The `host:port` for test clients. It works only while the drill is open.
    public var address: String?
    /// The `host:port` of the site's nodes. A client that connects to them reaches production after a takeover.
    public var endpoints: [String] = []
    /// The primary site's last transactions that the test data contains.
    public var position: String?
    /// Why the drill has ended, such as `its time limit expired`.
    public var endReason: String?
    public var seconds: Seconds = Seconds()
    /// An estimate of the time that saving the site's data, or comparing the sites, will still take.
    public var secondsLeft: Int?
    public var discarded: Discarded?
    /// Whether the sites were equal afterwards; nil if they were not compared.
    public var sitesEqual: Bool?
    /// What an administrator should know, such as why the sites were not compared.
    public var notes: [String] = []
    /// Why the last attempt at the current step failed, or why the drill never opened.
    public var failure: String?

    enum CodingKeys: String, CodingKey {
        case state, address, endpoints, position, seconds, discarded, notes, failure
        case startedAt = "started_at"
        case expiresAt = "expires_at"
        case finishedAt = "finished_at"
        case endReason = "end_reason"
        case sitesEqual = "sites_equal"
        case secondsLeft = "seconds_left"
    }

    public init() {}
}
