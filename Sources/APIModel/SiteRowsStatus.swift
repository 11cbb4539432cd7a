/// The evidence that a bridge's site has the right rows, in `GET /status`.
public struct SiteRowsStatus: Sendable, Hashable, Codable {
    /// A table that is known to differ.
    public struct Difference: Sendable, Hashable, Codable {
        /// The table as `schema.table`.
        public var table: String
        /// The `host:port` of the Galera nodes on which it differs.
        public var endpoints: [String]

        public init(table: String, endpoints: [String]) {
            self.table = table
            self.endpoints = endpoints
        }
    }

    /// The site's `galera.row_check`.
    public var mode: String
    /// The changes that the primary site made until this time were checked on every running node; RFC 3339, UTC.
    public var checkedUntil: String?
    /// The share of the last minute's changes that were checked, on the node with the lowest; omitted without changes.
    public var share: Double?
    /// When all tables were last compared with the primary site; RFC 3339, UTC.
    public var comparedAt: String?
    /// The first of the tables that are known to differ.
    public var differences: [Difference] = []
    /// The first of the tables whose rows differ from the log, and wait for a comparison with the primary site.
    public var suspects: [String] = []
    /// The number of tables that wait for such a comparison, for any reason.
    public var tablesToCompare: Int = 0

    enum CodingKeys: String, CodingKey {
        case mode, share, differences, suspects
        case checkedUntil = "checked_until"
        case comparedAt = "compared_at"
        case tablesToCompare = "tables_to_compare"
    }

    public init(mode: String) { self.mode = mode }

    /// Describes a standby site's evidence in sentences.
    func summary(of site: String) -> String {
        let percent: Int = Int(min(max(share ?? 1, 0), 1) * 100)
        let sample: String = percent == 100 ? "" : ", lately only \(percent < 1 ? "under 1" : "\(percent)") % of them"
        let changes: String =
            if mode == "off" {
                "Nothing at \(site), because galera.row_check is off."
            } else if let checkedUntil {
                "The changes at \(site) up to \(checkedUntil)\(sample)."
            } else { "Not yet on every node of \(site)." }
        let waiting: String =
            switch tablesToCompare {
            case 0: ""
            case 1: " 1 table waits for a comparison."
            default: " \(tablesToCompare) tables wait for a comparison."
            }
        return changes + waiting + (comparedAt.map { " All data at \($0)." } ?? " All data was never compared.")
    }
}
