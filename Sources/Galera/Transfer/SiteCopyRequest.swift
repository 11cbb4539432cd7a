import ClusterCore
import DataTransfer
import Foundation

/// The request for a site copy, sent as one line of JSON. After an outage, the same `id` resumes the copy at `offset`.
struct SiteCopyRequest: Codable, Equatable, Sendable {
    var id: String
    var offset: UInt64
    /// Asks for a difference instead of a copy. At offset 0, the site's signature follows the request, unless it
    /// ``isConcurrent``.
    var resync: SiteResyncPlan?
    /// Whether the signature is sent while the answer arrives, so that both sites read at once. An earlier release
    /// neither sets nor reads this.
    var isConcurrent: Bool?
    /// The snapshot in which an earlier attempt has found some tables equal.
    var since: ResyncOrigin?

    func message() throws -> [UInt8] { try JSONLine.encode(self) }

    private static let bytesMax: Int = 16_000

    static func read(from source: some BlockingByteReader) throws -> SiteCopyRequest {
        if let request: SiteCopyRequest = try JSONLine.read(from: source, bytesMax: bytesMax) { return request }
        throw SiteCopyFrame.format.unreadable
    }
}
