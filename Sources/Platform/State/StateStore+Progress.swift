import ClusterCore
import Foundation

/// The LSN and GTID position that the local database has applied.
package struct AppliedPosition: Hashable, Sendable {
    package var lsn: LSN
    package var position: GTIDPosition

    package init(lsn: LSN = .zero, position: GTIDPosition = GTIDPosition()) {
        self.lsn = lsn
        self.position = position
    }
}

extension StateStore {
    package func loadApplied() throws(StateStoreError) -> AppliedPosition {
        try read { db in
            guard let row = try db.run("SELECT applied_lsn, applied_position FROM progress").first else {
                return AppliedPosition()
            }
            let text = row[1].text ?? ""
            guard let position = GTIDPosition(text) else {
                throw StateStoreError.nonsense(path: self.path, what: "'\(text)' is no GTID position")
            }
            return AppliedPosition(lsn: LSN(row[0].unsigned ?? 0), position: position)
        }
    }

    /// Stores the applied position without fsync, because the database's own position is authoritative.
    package func save(_ applied: AppliedPosition) throws(StateStoreError) {
        try writeRelaxed { db in
            try db.run(
                """
                INSERT INTO progress (id, applied_lsn, applied_position) VALUES (1, ?, ?)
                ON CONFLICT (id) DO UPDATE
                SET applied_lsn = excluded.applied_lsn, applied_position = excluded.applied_position
                """, [.init(applied.lsn.rawValue), .text(applied.position.description)])
        }
    }

    /// Reads from the agent's key-value table; nil if `key` is absent.
    package func value(_ key: String) throws(StateStoreError) -> [UInt8]? {
        try read { db in try db.run("SELECT value FROM value WHERE key = ?", [.text(key)]).first?.first?.bytes }
    }

    package func load<Value: Decodable>(_ type: Value.Type, _ key: String) throws -> Value? {
        try value(key).map { try JSONDecoder().decode(type, from: Data($0)) }
    }

    package func save(_ value: (some Encodable)?, as key: String, durably: Bool = true) throws {
        try set(key, to: value.map { [UInt8](try JSONEncoder().encode($0)) }, durably: durably)
    }

    /// Writes to the agent's key-value table; nil removes the key. With `durably`, the change is on disk on return.
    package func set(_ key: String, to value: [UInt8]?, durably: Bool = true) throws(StateStoreError) {
        try (durably ? write : writeRelaxed) { db in
            if let value {
                try db.run("INSERT OR REPLACE INTO value VALUES (?, ?)", [.text(key), .bytes(value)])
            } else {
                try db.run("DELETE FROM value WHERE key = ?", [.text(key)])
            }
        }
    }
}
