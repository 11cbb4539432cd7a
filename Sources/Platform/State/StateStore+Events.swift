import ClusterCore
import Foundation

/// An entry in the node's event history: what happened to the node or its cluster, and why.
package struct Event: Hashable, Sendable {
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
    package func record(_ event: Event) throws(StateStoreError) {
        try writeRelaxed { db in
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
    package func events(last count: Int) throws(StateStoreError) -> [Event] {
        try read { db in
            let rows = try db.run(
                "SELECT time_ms, kind, reason, details, term, lsn FROM event ORDER BY id DESC LIMIT ?",
                [.integer(Int64(min(count, Self.eventsMax)))])
            return try rows.reversed().map { row in
                Event(
                    time: Date(timeIntervalSince1970: Double(row[0].integer ?? 0) / 1000), kind: row[1].text ?? "",
                    reason: row[2].text ?? "",
                    details: try JSONDecoder().decode([String: String].self, from: Data((row[3].text ?? "{}").utf8)),
                    term: row[4].unsigned.map { Term($0) }, lsn: row[5].unsigned.map { LSN($0) })
            }
        }
    }
}
