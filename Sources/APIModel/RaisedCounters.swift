/// The response of `GET /bridge/failover`: the `AUTO_INCREMENT` counters and sequences that the last failover to a site
/// has moved ahead.
public struct RaisedCounters: Sendable, Hashable, Codable {
    public struct Counter: Sendable, Hashable, Codable {
        /// The table or the sequence, as `schema.name`.
        public var name: String
        public var from: UInt64
        public var to: UInt64

        public init(name: String, from: UInt64, to: UInt64) {
            self.name = name
            self.from = from
            self.to = to
        }
    }

    public var raised: [Counter] = []
    /// The counters of busy tables that were left as they are, each with the reason.
    public var skipped: [String] = []

    public init() {}
}
