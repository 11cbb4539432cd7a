import Foundation
import MariaDBClient
import Synchronization

/// Clients that write to whichever site of a bridge accepts them, and record what was confirmed.
///
/// Each transaction enters its number in `ledger`, inserts an item, updates another, and deletes a third. An item is
/// updated and deleted at most once, so its final state shows which transactions took effect. Its deletion cascades to
/// a row in `parts`, which the binlog does not record.
///
/// The scenario's features add sequences, inserts into the keyless table `journal`, `CREATE TABLE … SELECT`, and
/// transactions of several fragments.
public final class LedgerLoad: Sendable {
    /// A confirmed transaction.
    struct Write {
        /// Also the id of the item that it inserted.
        let id: Int
        let node: String
        let isRemote: Bool
        var updated: Int?
        var deleted: Int?
        /// Whether it only inserted a row into `journal`. No duplicate key stops a node from applying that twice.
        var isKeyless: Bool = false
    }

    /// What a transaction does besides its changes to the ledger and the items.
    private enum Extra {
        case nextValueFirst(sequence: Int)
        case nextValueLast(sequence: Int)
        case manyRows
    }

    public enum Pace: Sendable {
        case paused, light
        /// No rest, so that a cut finds transactions in every phase of their commit.
        case burst
    }

    private struct State {
        var pace: Pace = .paused
        var isStopped: Bool = false
        var clientsWriting: Int = 0
        var lastID: Int = 0
        var confirmed: [Write] = []
        var toUpdate: [Int] = []
        var toDelete: [Int] = []
        var deletionsAttempted: Set<Int> = []
        var wantsCreateSelect: Bool = false
        var tablesCreated: Int = 0
    }

    let features: Set<PowerScenario.Feature>
    private let bridge: BridgeLab
    private let state: Mutex<State> = Mutex(State())
    private let clients: DispatchGroup = DispatchGroup()
    /// How many items wait for their update, and for their deletion.
    private static let itemsWaiting: Int = 40
    private static let clientCount: Int = 4

    init(bridge: BridgeLab, features: Set<PowerScenario.Feature>) {
        self.bridge = bridge
        self.features = features
    }

    var confirmed: [Write] { state.withLock { $0.confirmed } }
    var deletionsAttempted: Set<Int> { state.withLock { $0.deletionsAttempted } }
    var tablesCreated: Int { state.withLock { $0.tablesCreated } }
    /// Each client has a sequence of its own, so that nodes do not conflict over one.
    var sequences: [String] { features.contains(.sequences) ? (0..<Self.clientCount).map { "counter_\($0)" } : [] }

    public static func createSchema(on node: GaleraNode) throws {
        try node.execute(
            "CREATE DATABASE shop", "CREATE TABLE shop.ledger (id INT PRIMARY KEY, note VARCHAR(20), node VARCHAR(8))",
            "CREATE TABLE shop.items (id INT PRIMARY KEY, name VARCHAR(20), note VARCHAR(20))",
            "CREATE TABLE shop.parts (id INT PRIMARY KEY REFERENCES shop.items (id) ON DELETE CASCADE)")
    }

    func createFeatureTables(on node: GaleraNode) throws {
        for sequence in sequences { try node.execute("CREATE SEQUENCE shop.\(sequence) NOCACHE") }
        if features.contains(.sequences) {
            try node.execute(
                "CREATE TABLE shop.tickets (id INT PRIMARY KEY, note VARCHAR(20), counter VARCHAR(20), value BIGINT)")
        }
        if features.contains(.keylessTable) { try node.execute("CREATE TABLE shop.journal (id INT, note VARCHAR(20))") }
        if features.contains(.streaming) {
            try node.execute("CREATE TABLE shop.details (id INT, line INT, note CHAR(32), PRIMARY KEY (id, line))")
        }
    }

    /// Makes the next client that can write run `CREATE TABLE … SELECT`, if the scenario has that feature. Clients do
    /// not run it all the time, because a cut during DDL leads to a resynchronisation, which hides a wrong position.
    func requestCreateSelect() { state.withLock { $0.wantsCreateSelect = features.contains(.createSelect) } }

    /// Starts the clients paused: three that write to nodes, and one with `remote` durability at a proxy.
    func start() {
        for client in 0..<Self.clientCount {
            clients.enter()
            Thread.detachNewThread { [self] in
                run(client, isRemote: client == 0)
                clients.leave()
            }
        }
    }

    func stop() {
        state.withLock { $0.isStopped = true }
        clients.wait()
    }

    /// After `.paused`, no client is in a transaction.
    public func setPace(_ pace: Pace) throws {
        state.withLock { $0.pace = pace }
        guard pace == .paused else { return }
        try Lab.eventually("the clients have paused") { state.withLock { $0.clientsWriting == 0 } }
    }

    public func waitForWrites(_ count: Int, remote: Bool = false) throws {
        let before: Int = confirmed.count
        try Lab.eventually("\(count) \(remote ? "remote" : "local") writes are confirmed", within: .seconds(60)) {
            confirmed[before...].count { $0.isRemote == remote } >= count
        }
    }

    /// Commits one transaction on the node, and returns its number.
    @discardableResult
    public func write(on node: GaleraNode) throws -> Int {
        let session: SQLSession = try node.client()
        defer { session.close() }
        return try write(in: session, isRemote: false)
    }

    private func run(_ client: Int, isRemote: Bool) {
        var session: SQLSession?
        var target: Int = client
        while !state.withLock({ $0.isStopped }) {
            let pace: Pace = state.withLock {
                if $0.pace != .paused { $0.clientsWriting += 1 }
                return $0.pace
            }
            if pace != .paused {
                do {
                    let open: SQLSession = try session ?? connect(to: target, isRemote: isRemote)
                    session = open
                    try takeTurn(of: client, in: open, isRemote: isRemote)
                } catch {
                    session.take()?.close()
                    target += 1
                }
                state.withLock { $0.clientsWriting -= 1 }
            }
            if pace != .burst || session == nil { usleep(.random(in: 50_000...200_000)) }
        }
        session?.close()
    }

    private func connect(to target: Int, isRemote: Bool) throws -> SQLSession {
        guard isRemote else {
            let nodes: [GaleraNode] = bridge.clusters.flatMap(\.nodes)
            return try nodes[target % nodes.count].client(readTimeout: .seconds(10), connectTimeout: .seconds(1))
        }
        let session: SQLSession = try bridge.agents[target % 2].proxyClient(readTimeout: .seconds(10))
        try session.query("SET @wolfscale_durability = 'remote'")
        return session
    }

    private func takeTurn(of client: Int, in session: SQLSession, isRemote: Bool) throws {
        switch Int.random(in: 0..<20) {
        case 0..<6 where features.contains(.keylessTable): try writeKeyless(in: session, isRemote: isRemote)
        case 6..<8 where features.contains(.sequences):
            try withoutStreaming(session) {
                try write(in: session, isRemote: isRemote, .nextValueFirst(sequence: client))
            }
        case 8..<10 where features.contains(.sequences):
            try withoutStreaming(session) {
                try write(in: session, isRemote: isRemote, .nextValueLast(sequence: client))
            }
        case 10 where features.contains(.sequences):
            try withoutStreaming(session) { try session.query("SELECT NEXTVAL(\(sequences[client]))") }
        case 11 where features.contains(.streaming): try write(in: session, isRemote: isRemote, .manyRows)
        default: try write(in: session, isRemote: isRemote)
        }
        guard state.withLock({ exchange(&$0.wantsCreateSelect, with: false) }) else { return }
        try withoutStreaming(session) {
            try session.query("CREATE TABLE report_\(nextID()) (PRIMARY KEY (id)) SELECT seq AS id FROM seq_1_to_20")
        }
        state.withLock { $0.tablesCreated += 1 }
    }

    /// Galera refuses sequences and `CREATE TABLE … SELECT` in a session with streaming replication.
    private func withoutStreaming<Result>(_ session: SQLSession, _ body: () throws -> Result) throws {
        let streams: Bool = features.contains(.streaming)
        if streams { try session.query("SET SESSION wsrep_trx_fragment_size = 0") }
        _ = try body()
        if streams { try session.query("SET SESSION wsrep_trx_fragment_size = DEFAULT") }
    }

    private func nextID() -> Int {
        state.withLock {
            $0.lastID += 1
            return $0.lastID
        }
    }

    private func writeKeyless(in session: SQLSession, isRemote: Bool) throws {
        let id: Int = nextID()
        try session.query("START TRANSACTION")
        let node: String =
            try session.query("INSERT INTO journal VALUES (\(id), 'write \(id)') RETURNING @@wsrep_node_name").scalar
            ?? ""
        try session.query("COMMIT")
        state.withLock { $0.confirmed.append(Write(id: id, node: node, isRemote: isRemote, isKeyless: true)) }
    }

    @discardableResult
    private func write(in session: SQLSession, isRemote: Bool, _ extra: Extra? = nil) throws -> Int {
        let id: Int = nextID()
        func takeTicket(from sequence: String) throws {
            try session.query("INSERT INTO tickets VALUES (\(id), 'ticket \(id)', '\(sequence)', NEXTVAL(\(sequence)))")
        }
        try session.query("START TRANSACTION")
        if case .nextValueFirst(let sequence) = extra { try takeTicket(from: sequences[sequence]) }
        let node: String =
            try session.query("INSERT INTO ledger VALUES (\(id), 'write \(id)', @@wsrep_node_name) RETURNING node")
            .scalar ?? ""
        try session.query("INSERT INTO items VALUES (\(id), 'item \(id)', '')")
        try session.query("INSERT INTO parts VALUES (\(id))")
        // A cut may have taken the item, and the statement then changes nothing.
        func change(_ item: Int?, by statement: String) throws -> Int? {
            guard let item else { return nil }
            return try session.query(statement + " WHERE id = \(item)").affectedRows == 1 ? item : nil
        }
        let updated: Int? = try change(takeItem(from: \.toUpdate), by: "UPDATE items SET note = 'update \(id)'")
        let deleted: Int? = try change(takeItem(from: \.toDelete), by: "DELETE FROM items")
        if let deleted { state.withLock { _ = $0.deletionsAttempted.insert(deleted) } }
        if case .nextValueLast(let sequence) = extra { try takeTicket(from: sequences[sequence]) }
        if case .manyRows = extra {
            for first in [0, 15, 30] {
                try session.query("INSERT INTO details SELECT \(id), \(first) + seq, MD5(seq) FROM seq_1_to_15")
            }
        }
        try session.query("COMMIT")
        state.withLock {
            $0.confirmed.append(Write(id: id, node: node, isRemote: isRemote, updated: updated, deleted: deleted))
            $0.toUpdate.append(id)
            // The other half stays, as evidence of the updates.
            if let updated, updated.isMultiple(of: 2) { $0.toDelete.append(updated) }
        }
        return id
    }

    private func takeItem(from list: WritableKeyPath<State, [Int]>) -> Int? {
        state.withLock {
            let count: Int = $0[keyPath: list].count
            return count > Self.itemsWaiting ? $0[keyPath: list].remove(at: .random(in: 0..<count)) : nil
        }
    }
}
