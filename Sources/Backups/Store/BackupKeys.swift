import Cryptography
import Platform

/// Decides which key encrypts new backups. A new key is used only once all members have it, so hosts can get it in any order, and
/// each of them can restore at any time.
struct BackupKeyPolicy: Sendable {
    /// This member's keys for backups, the preferred one first.
    var own: [MasterKey] = []
    /// The key ids of the other members, by `node.id`. Nil for a release that reports none.
    var others: [String: [String]?] = [:]

    var hasEarlierRelease: Bool { others.values.contains(nil) }

    func members(lacking key: MasterKeyID) -> [String] {
        others.filter { $0.value?.contains("\(key)") != true }.keys.sorted()
    }

    /// A member that lacks the current key never causes a return to an older key, or to no encryption.
    func choose(current: MasterKey?, isNew: Bool) -> MasterKey? {
        own.first { $0.id == current?.id || members(lacking: $0.id).isEmpty } ?? (isNew ? own.first : current)
    }
}

/// The objects of a destination that need one key.
package struct BackupKeyUsage: Sendable {
    package var copies: [String] = []
    /// The number of archived log pieces and metadata objects.
    package var otherObjects = 0
}

extension BackupCatalog {
    /// Which objects need which key; nil stands for unencrypted ones. All parts of a copy have the key of its record.
    package func keyUsage() async throws -> [MasterKeyID?: BackupKeyUsage] {
        let inventory = try inventory()
        var usage: [MasterKeyID?: BackupKeyUsage] = [:]
        for id in (inventory.copies.map(\.id) + inventory.unreadable.keys).sorted() {
            usage[try store.keyID(of: Self.recordName(id)), default: BackupKeyUsage()].copies.append(id)
        }
        for key in try await keyIDs(of: inventory.log.map(\.name)) {
            usage[key, default: BackupKeyUsage()].otherObjects += 1
        }
        for name in [Self.ownerName] + Self.metadataNames where try store.has(name) {
            usage[try store.keyID(of: name), default: BackupKeyUsage()].otherObjects += 1
        }
        return usage
    }

    /// A week of log has 20,000 objects, so their headers are fetched in parallel. The result is in no particular order.
    private func keyIDs(of names: [String]) async throws -> [MasterKeyID?] {
        let threads = 32
        return try await withThrowingTaskGroup(of: [MasterKeyID?].self) { group in
            for first in 0..<min(threads, names.count) {
                group.addTask {
                    try await BlockingThread.run("backup-keys") {
                        try stride(from: first, to: names.count, by: threads).map { try store.keyID(of: names[$0]) }
                    }
                }
            }
            return try await group.reduce([], +)
        }
    }
}
