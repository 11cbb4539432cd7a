/// How far a site of a bridge is with loading the other site's data: `GET /bridge/reload`.
public struct SiteReloadStatus: Sendable, Hashable, Codable {
    public enum State: String, Sendable, Hashable, Codable {
        /// This site has not been loaded since its agent started.
        case none
        case running
        case finished
        case failed
    }

    public var state = State.none
    /// What is done now, for people.
    public var step = ""
    /// Written into this site's cluster so far, and how much the other site estimates that it has.
    public var copiedBytes: UInt64 = 0
    public var totalBytes: UInt64 = 0
    /// What came over the line for it, compressed.
    public var receivedBytes: UInt64 = 0
    /// Why the last attempt failed. It is tried again while `state` is `running`.
    @OrNull public var failure: String?
    /// Where the writes lie that only this site had.
    @OrNull public var orphans: String?
    /// Definitions that this site's servers did not accept.
    public var leftOut: [String] = []

    enum CodingKeys: String, CodingKey {
        case state, step, failure, orphans
        case copiedBytes = "copied_bytes"
        case totalBytes = "total_bytes"
        case receivedBytes = "received_bytes"
        case leftOut = "left_out"
    }

    public init() {}

    /// For people.
    public var description: String {
        guard copiedBytes > 0 else { return step }
        let total = max(totalBytes, copiedBytes)
        return "\(step): \(copiedBytes >> 20) of about \(total >> 20) MB (\(receivedBytes >> 20) MB over the line)"
    }
}

/// The body of `POST /bridge/reload`; it may be missing.
public struct SiteReloadRequest: Sendable, Hashable, Codable {
    /// Only say whether it could be done.
    public var dryRun: Bool?

    enum CodingKeys: String, CodingKey { case dryRun = "dry_run" }

    public init(dryRun: Bool? = nil) { self.dryRun = dryRun }
}
