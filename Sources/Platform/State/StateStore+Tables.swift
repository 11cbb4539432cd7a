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
                throw StateStoreError.invalidData(path: self.path, what: "'\(text)' is not a GTID position")
            }
            return AppliedPosition(lsn: LSN(row[0].unsigned ?? 0), position: position)
        }
    }

    /// Stores the applied position without fsync, because the database's own position is authoritative.
    package func save(_ applied: AppliedPosition) throws(StateStoreError) {
        try writeWithoutSync { db in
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
        try (durably ? write : writeWithoutSync) { db in
            if let value {
                try db.run("INSERT OR REPLACE INTO value VALUES (?, ?)", [.text(key), .bytes(value)])
            } else {
                try db.run("DELETE FROM value WHERE key = ?", [.text(key)])
            }
        }
    }
}

/// An entry in the node's event history: what happened to the node or its cluster, and why.
package struct HistoryEvent: Hashable, Sendable {
    package var time: Date
    /// The type of the event, such as `failover`.
    package var kind: String
    package var reason: String
    var details: [String: String]
    package var term: Term?
    package var lsn: LSN?

    package init(
        time: Date, kind: String, reason: String, details: [String: String] = [:], term: Term? = nil, lsn: LSN? = nil
    ) {
        self.time = time
        self.kind = kind
        self.reason = reason
        self.details = details
        self.term = term
        self.lsn = lsn
    }
}

extension StateStore {
    /// The maximum number of stored events. The oldest are deleted first.
    static let eventsMax = 10_000
    /// How many old events are deleted at a time.
    private static let eventsStep = 100

    /// Stores an event without fsync, so that an election does not wait for its own history.
    package func record(_ event: HistoryEvent) throws(StateStoreError) {
        try writeWithoutSync { db in
            let details = String(decoding: try JSONEncoder().encode(event.details), as: UTF8.self)
            let newest = try db.run(
                "INSERT INTO event (time_ms, kind, reason, details, term, lsn) VALUES (?, ?, ?, ?, ?, ?) RETURNING id",
                [
                    .integer(Int64((event.time.timeIntervalSince1970 * 1000).rounded())), .text(event.kind),
                    .text(event.reason), .text(details), event.term.map { .init($0.rawValue) } ?? .null,
                    event.lsn.map { .init($0.rawValue) } ?? .null,
                ]
            ).first?.first?.integer
            if let newest, newest % Int64(Self.eventsStep) == 0 {
                let kept = Int64(Self.eventsMax - Self.eventsStep)
                try db.run("DELETE FROM event WHERE id <= ?", [.integer(newest - kept)])
            }
        }
    }

    /// The newest `count` events, oldest first.
    package func events(last count: Int) throws(StateStoreError) -> [HistoryEvent] {
        try read { db in
            let rows = try db.run(
                "SELECT time_ms, kind, reason, details, term, lsn FROM event ORDER BY id DESC LIMIT ?",
                [.integer(Int64(min(count, Self.eventsMax)))])
            return try rows.reversed().map { row in
                HistoryEvent(
                    time: Date(timeIntervalSince1970: Double(row[0].integer ?? 0) / 1000), kind: row[1].text ?? "",
                    reason: row[2].text ?? "",
                    details: try JSONDecoder().decode([String: String].self, from: Data((row[3].text ?? "{}").utf8)),
                    term: row[4].unsigned.map { Term($0) }, lsn: row[5].unsigned.map { LSN($0) })
            }
        }
    }
}
