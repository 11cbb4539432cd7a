import Foundation
import MariaDBClient
import Platform

/// One copy of this site's data for the other site: read once, and sent as often as the line needs it.
final class SiteCopyDonor: Sendable {
    let id: String
    private let spool: SiteCopySpool
    private static let pieceBytes = 256 << 10

    /// Begins to read.
    ///
    /// - Parameter ended: Called with the reason when reading failed; nil when all is read.
    init(
        id: String, from node: SQLConfiguration, in directory: String,
        ended: @escaping @Sendable ((any Error)?) -> Void
    ) throws {
        self.id = id
        let spool = try SiteCopySpool(in: directory)
        self.spool = spool
        let thread = Thread {
            var failure: (any Error)?
            do {
                try SiteCopyReader(node).run { try spool.append($0.encoded()) }
            } catch {
                failure = error
                // The other site must know why. If even that fails, it notices the end.
                do { try spool.append(SiteCopyFrame.failed("\(error)").encoded()) } catch { spool.close() }
            }
            spool.complete()
            ended(failure)
        }
        thread.name = "site-copy"
        thread.start()
    }

    /// Sends what follows `offset`, until all is sent or the line is cut.
    func send(over line: Descriptor, from offset: UInt64) throws {
        var offset = offset
        while true {
            guard let piece = try spool.read(from: offset, upTo: Self.pieceBytes) else {
                return try line.write(Self.refusal("the copy is no longer at the other site, and begins again"))
            }
            if piece.isEmpty { return }
            try line.write(piece)
            offset += UInt64(piece.count)
            spool.sent(through: offset)
        }
    }

    static func refusal(_ reason: String) throws -> [UInt8] { try SiteCopyFrame.failed(reason).encoded() }

    func close() { spool.close() }
}
