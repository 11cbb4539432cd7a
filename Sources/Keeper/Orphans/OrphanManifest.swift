import APIModel
import ClusterCore
import Foundation
import NodeRuntime

/// `export.json`: what an export holds, and what became of it. Exports of earlier releases lack it until a command
/// changes their state.
struct OrphanManifest: Codable, Sendable {
    var state = OrphanExportSummary.State.open
    /// RFC 3339, UTC.
    var exportedAt: String
    var transactions: Int?
    /// The files may also hold transactions that the cluster has: those through this state. Nil for an export of an
    /// earlier release.
    var shared: GTIDState?
    /// A digest of all orphans. Two exports of the same orphans have the same one.
    var fingerprint: String?
    /// Why the export cannot be applied.
    var obstacle: String?
    /// Only in an export from the diverged site of a bridge.
    var site: Site?

    struct Site: Codable, Sendable {
        /// The export has the transactions after this state.
        var after: GTIDState
        /// What the site held at the time of the export.
        var through: GTIDState
        /// Some orphans are missing, because their binary logs were purged.
        var isIncomplete = false
        /// The site has rejoined since.
        var hasRejoined = false

        enum CodingKeys: String, CodingKey {
            case after, through
            case isIncomplete = "incomplete"
            case hasRejoined = "rejoined"
        }
    }

    enum CodingKeys: String, CodingKey {
        case state, transactions, shared, fingerprint, obstacle, site
        case exportedAt = "exported_at"
    }

    static let fileName = "export.json"

    /// - Returns: nil when the folder has none.
    static func read(in directory: String) throws -> OrphanManifest? {
        guard let data = FileManager.default.contents(atPath: "\(directory)/\(fileName)") else { return nil }
        return try JSONDecoder().decode(OrphanManifest.self, from: data)
    }

    /// Replaces the file atomically and durably.
    func write(in directory: String) throws {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.prettyPrinted, .sortedKeys]
        let text = String(decoding: try encoder.encode(self), as: UTF8.self)
        try DurableFile.write(text + "\n", to: "\(directory)/\(Self.fileName)")
    }
}
