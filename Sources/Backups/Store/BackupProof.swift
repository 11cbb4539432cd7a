import Foundation

/// The last time that a backup was restored for a trial, and was good. It lies beside the backups.
struct BackupProof: Codable, Sendable, Equatable {
    /// When the trial began.
    var at: Date
    var copy: String
    var node: String

    init(at: Date, copy: String, node: String) {
        self.at = at
        self.copy = copy
        self.node = node
    }
}

extension BackupCatalog {
    static let proofName = "proof"

    func put(_ proof: BackupProof) throws { try store.put(Self.proofName, Array(JSONEncoder().encode(proof))) }

    func proof() throws -> BackupProof? {
        guard try store.has(Self.proofName) else { return nil }
        return try JSONDecoder().decode(BackupProof.self, from: Data(try store.get(Self.proofName)))
    }
}
