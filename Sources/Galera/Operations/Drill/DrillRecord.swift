import APIModel
import ClusterCore
import Foundation
import Platform
import Probes

/// The progress of a site's latest drill, in `<data_dir>/drill.json`. Writes are rare enough to block the caller.
struct DrillRecord: Codable, Equatable {
    /// A node at the moment when the site became writable.
    struct Node: Codable, Equatable {
        /// Changes with each start of its server.
        var id: String
        var position: GTIDState

        init(_ seen: GaleraObservation) { (id, position) = (seen.nodeID, GTIDState(seen.binlogPosition.gtids)) }

        /// Whether the site's own GTID domain has all that the node has changed since.
        func hasLoggedAll(_ seen: GaleraObservation) -> Bool {
            seen.nodeID == id && seen.binlogPosition.excluding(seen.domain) == position.position.excluding(seen.domain)
        }
    }

    var status: DrillStatus = DrillStatus()
    /// When the present step began.
    var since: Date = .distantPast
    var limitSeconds: Int = 0
    var expiry: Date?
    var compares: Bool = true
    /// The port that the test clients were given. It stays the same across restarts of the agent.
    var port: Int?
    /// What the site has of the log.
    var held: GTIDState = GTIDState()
    /// The sequence number of the drill's last transaction. The membership accepts the site's GTIDs up to there
    /// beforehand, so that ending the drill needs no leader.
    var reserved: UInt64?
    /// By `host:port`; empty if their positions at the time of the snapshot are unknown. Nil while the site can hold no
    /// test data: before the snapshot, and after the restore.
    var nodes: [String: Node]?

    private static func path(_ directory: String) -> String { directory + "/drill.json" }

    /// Without its record, a drill still leaves the reload marker in the site, which is then loaded again.
    static func load(from directory: String) throws -> DrillRecord {
        guard let data = FileManager.default.contents(atPath: path(directory)) else { return DrillRecord() }
        return try JSONDecoder().decode(DrillRecord.self, from: data)
    }

    func save(in directory: String) throws {
        try DurableFile.write(Array(try JSONEncoder().encode(self)), to: Self.path(directory))
    }

    /// Begins the next step, and notes how long the present one took.
    mutating func advance(to state: DrillStatus.State, at date: Date) {
        let seconds: Double = (max(0, date.timeIntervalSince(since)) * 10).rounded() / 10
        switch status.state {
        case .preparing: status.seconds.preparing = seconds
        case .open: status.seconds.open = seconds
        case .discarding: status.seconds.discarding = seconds
        case .catchingUp: status.seconds.catchingUp = seconds
        case .comparing: status.seconds.comparing = seconds
        case .none, .finished: break
        }
        (status.state, since) = (state, date)
        if state == .open { setLimit(limitSeconds, at: date) }
        if state == .finished { status.finishedAt = date.formatted(.iso8601) }
    }

    mutating func setLimit(_ seconds: Int, at date: Date) {
        limitSeconds = seconds
        guard status.state == .open else { return }
        expiry = date + TimeInterval(seconds)
        status.expiresAt = expiry?.formatted(.iso8601)
    }
}
