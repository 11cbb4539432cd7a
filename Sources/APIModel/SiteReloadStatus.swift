/// The response of `GET /bridge/reload`: the progress of reloading a bridge site from the other site's data.
public struct SiteReloadStatus: Sendable, Hashable, Codable {
    public enum State: String, Sendable, Hashable, Codable {
        /// No reload has run at this site since its agent started.
        case none
        case running
        case finished
        case failed
    }

    public var state = State.none
    /// A human-readable description of the reload's current step.
    public var step = ""
    /// The bytes loaded into this site so far. `totalBytes` is the other site's estimate of its data size.
    public var copiedBytes: UInt64 = 0
    public var totalBytes: UInt64 = 0
    /// The compressed bytes received over the link for the reload.
    public var receivedBytes: UInt64 = 0
    /// Why the last reload attempt failed. It is retried while `state` is `running`.
    @OrNull public var failure: String?
    /// Where the writes that only this site had were exported to.
    @OrNull public var orphans: String?
    /// The DDL statements that this site's servers rejected.
    public var leftOut: [String] = []

    enum CodingKeys: String, CodingKey {
        case state, step, failure, orphans
        case copiedBytes = "copied_bytes"
        case totalBytes = "total_bytes"
        case receivedBytes = "received_bytes"
        case leftOut = "left_out"
    }

    public init() {}

    /// A human-readable progress line.
    public var description: String {
        guard copiedBytes > 0 else { return step }
        let total = max(totalBytes, copiedBytes)
        return "\(step): \(copiedBytes >> 20) of about \(total >> 20) MB (\(receivedBytes >> 20) MB over the line)"
    }
}

/// The optional body of `POST /bridge/reload`.
public struct SiteReloadRequest: Sendable, Hashable, Codable {
    /// Only checks whether the reload is possible.
    public var dryRun: Bool?

    enum CodingKeys: String, CodingKey { case dryRun = "dry_run" }

    public init(dryRun: Bool? = nil) { self.dryRun = dryRun }
}
