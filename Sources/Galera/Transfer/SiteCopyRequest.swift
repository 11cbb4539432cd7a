import ClusterCore
import DataTransfer
import Foundation

/// The request for a site copy, sent as one line of JSON. After an outage, the same `id` resumes the copy at `offset`.
struct SiteCopyRequest: Codable, Equatable, Sendable {
    var id: String
    var offset: UInt64
    /// Asks for a difference instead of a copy. At offset 0, the site's signature follows the request.
    var resync: SiteResyncPlan?

    func message() throws -> [UInt8] { try JSONLine.encode(self) }

    private static let bytesMax = 1_000

    static func read(from source: some BlockingByteReader) throws -> SiteCopyRequest {
        if let request: SiteCopyRequest = try JSONLine.read(from: source, bytesMax: bytesMax) { return request }
        throw SiteCopyFrame.format.unreadable
    }
}
