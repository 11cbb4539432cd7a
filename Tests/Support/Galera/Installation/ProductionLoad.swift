import Foundation
import MariaDBClient
import Synchronization

/// An application that knows nothing of a bridge. It keeps a connection to each node of one site, and writes to them in
/// turn. Its transactions never conflict, so none may fail.
public final class ProductionLoad: Sendable {
    private struct State {
        var nodes: [GaleraNode] = []
        var lastID: Int = ProductionLoad.initialRows
        var confirmed: [Int] = Array(1...ProductionLoad.initialRows)
        var failures: [String] = []
        var isRunning: Bool = false
        var isOutageAnnounced: Bool = false
    }

    private static let initialRows: Int = 200
    private static let restMicroseconds: UInt32 = 100_000

    private let state: Mutex<State> = Mutex(State())
    private let finished: DispatchGroup = DispatchGroup()

    /// `audit` has no key, so a transaction that is applied twice leaves two rows there instead of stopping a channel.
    static func createSchema(on node: GaleraNode) throws {
        try node.execute(
            "CREATE DATABASE shop COLLATE utf8mb4_general_ci", "USE shop",
            "CREATE TABLE orders (id INT PRIMARY KEY, placed TIMESTAMP(6) NULL, local DATETIME, note VARCHAR(40))",
            "CREATE TABLE audit (id INT)",
            "INSERT INTO orders SELECT seq, NOW(6), NOW(), MD5(seq) FROM seq_1_to_\(initialRows)")
    }

    /// Moves the application to `cluster`, and waits until each node there has confirmed writes.
    public func start(at cluster: GaleraCluster) throws {
        stop()
        state.withLock { ($0.nodes, $0.isRunning) = (cluster.nodes, true) }
        finished.enter()
        Thread { [self] in
            run()
            finished.leave()
        }.start()
        try waitForWrites()
    }

    public func stop() {
        state.withLock { $0.isRunning = false }
        finished.wait()
    }

    /// Waits for `count` more writes, and at least two on each node.
    public func waitForWrites(_ count: Int = 4) throws {
        let wanted: Int = state.withLock { $0.confirmed.count + max(count, 2 * $0.nodes.count) }
        try Lab.eventually("the application writes") {
            state.withLock { $0.confirmed.count >= wanted || !$0.failures.isEmpty }
        }
        try requireNoFailure()
    }

    /// Writes may fail while `body` runs. A running application then reconnects to `cluster`.
    public func withAnnouncedOutage(resumingAt cluster: GaleraCluster, _ body: () throws -> Void) throws {
        guard state.withLock({ $0.isRunning }) else { return try body() }
        state.withLock { $0.isOutageAnnounced = true }
        try body()
        stop()
        state.withLock { $0.isOutageAnnounced = false }
        try start(at: cluster)
    }

    public func requireNoFailure() throws {
        let failures: [String] = state.withLock { $0.failures }
        if let first = failures.first {
            throw LabError("\(failures.count) writes failed unannounced; the first: \(first)")
        }
    }

    /// Waits for the last confirmed write. Throws unless the node then has every confirmed write exactly once.
    public func requireConfirmedWrites(on node: GaleraNode) throws {
        let confirmed: [Int] = state.withLock { $0.confirmed }
        let query: String = "SELECT id FROM shop.orders UNION ALL SELECT id FROM shop.audit"
        let ids: [Int] = try Lab.eventually("\(node.name) has the last write", every: .milliseconds(300)) {
            () -> [Int]? in
            let found: [Int] = try node.execute("SET SESSION wsrep_sync_wait = 1", query).rows.compactMap {
                Int($0[0] ?? "")
            }
            return found.contains(confirmed[confirmed.count - 1]) ? found : nil
        }
        let missing: [Int] = Set(confirmed).subtracting(ids).sorted()
        guard missing.isEmpty else {
            throw LabError("\(node.name) lacks \(missing.count) writes: \(missing.prefix(10))")
        }
        let doubled: Int = ids.count - Set(ids).count
        guard doubled == 0 else { throw LabError("\(node.name) has applied \(doubled) writes twice") }
    }

    private func run() {
        var sessions: [String: SQLSession] = [:]
        defer { for session in sessions.values { session.close() } }
        while state.withLock({ $0.isRunning }) {
            let (id, node): (Int, GaleraNode) = state.withLock {
                $0.lastID += 1
                return ($0.lastID, $0.nodes[$0.lastID % $0.nodes.count])
            }
            do {
                let session: SQLSession = try sessions[node.name] ?? node.client()
                sessions[node.name] = session
                try session.query(
                    id.isMultiple(of: 5)
                        ? "INSERT INTO orders VALUES (\(id), NOW(6), NOW(), UUID())"
                        : "INSERT INTO audit VALUES (\(id))")
                state.withLock { $0.confirmed.append(id) }
            } catch {
                sessions.removeValue(forKey: node.name)?.close()
                let failure: String = "\(Date()) on \(node.name): \(error)"
                state.withLock { if !$0.isOutageAnnounced { $0.failures.append(failure) } }
            }
            usleep(Self.restMicroseconds)
        }
    }
}
