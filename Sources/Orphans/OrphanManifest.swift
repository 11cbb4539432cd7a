import APIModel
import ClusterCore
import Foundation
import Platform

/// `export.json`: what an export holds, and what became of it. Exports of earlier releases lack it until a command
/// changes their state.
package struct OrphanManifest: Codable, Sendable {
    package var state = OrphanExportSummary.State.open
    /// RFC 3339, UTC.
    package var exportedAt: String
    package var transactions: Int?
    /// The files may also hold transactions that the cluster has: those through this state. Nil for an export of an
    /// earlier release.
    package var shared: GTIDState?
    /// A digest of all orphans. Two exports of the same orphans have the same one.
    package var fingerprint: String?
    /// Why the export cannot be applied.
    package var obstacle: String?
    /// Only in an export from the diverged site of a bridge.
    package var site: Site?

    package struct Site: Codable, Sendable {
        /// The export has the transactions after this state.
        package var after: GTIDState
        /// What the site held at the time of the export.
        package var through: GTIDState
        /// Some orphans are missing, because their binary logs were purged.
        package var isIncomplete = false
        /// The site has rejoined since.
        package var hasRejoined = false

        package init(after: GTIDState, through: GTIDState, isIncomplete: Bool = false) {
            self.after = after
            self.through = through
            self.isIncomplete = isIncomplete
        }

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
    package static func read(in directory: String) throws -> OrphanManifest? {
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
