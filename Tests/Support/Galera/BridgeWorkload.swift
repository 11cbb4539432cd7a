import Foundation
import MariaDBClient

/// Clients that write to a bridge and remember what was confirmed.
public final class BridgeWorkload: @unchecked Sendable {
    public enum Targets {
        /// The nodes of the primary site.
        case primaryNodes
        /// The agents of both sites.
        case proxies
        /// Each client keeps to one proxy or node, whether its site is the primary or not.
        case everywhere
        /// Two clients use the proxies, and the others the nodes of the primary site.
        case proxiesAndPrimaryNodes
    }

    /// A transaction that a node confirmed. Times are those of ``Workload/now``.
    public struct Commit {
        public var id: UInt64
        public var site: String
        public var sent: Double
        public var confirmed: Double
    }

    private let lab: BridgeLab
    private let clients: Int
    private let targets: Targets
    private let lock = NSLock()
    private var confirmed: [Commit] = []
    private var refusals: [UInt32: Int] = [:]
    private var nextID: UInt64
    private var stopped = false
    private let finished = DispatchGroup()
    /// How long a client rests after each transaction, in microseconds.
    private let restMicroseconds: UInt32
    private let backlogMax: Int?
    private let counters: UInt64
    /// How many rows both sites held at the last count.
    private var replicated = 0

    /// - Parameter backlogMax: Clients wait while a site lacks this many of their transactions. Otherwise they can outrun the
    ///   bridge on a busy machine, however long they rest.
    public init(
        lab: BridgeLab, clients: Int = 6, firstID: UInt64 = 1, restMicroseconds: UInt32 = 2_000,
        backlogMax: Int? = nil, targets: Targets = .primaryNodes, counters: Int = BridgeWorkload.hotCounters
    ) {
        self.counters = UInt64(counters)
        self.backlogMax = backlogMax
        self.targets = targets
        self.lab = lab
        self.clients = clients
        self.restMicroseconds = restMicroseconds
        nextID = firstID
    }

    /// Each transaction updates one counter. With so few, batches always depend on each other.
    public static let hotCounters = 50

    public static func prepare(_ cluster: GaleraCluster, counters: Int = hotCounters) throws {
        let session = try cluster.anyNode().client()
        defer { session.close() }
        try session.query(
            "CREATE TABLE IF NOT EXISTS appends (id BIGINT UNSIGNED PRIMARY KEY, node VARCHAR(20), note VARCHAR(80))")
        try session.query("CREATE TABLE IF NOT EXISTS counters (id INT PRIMARY KEY, value BIGINT NOT NULL)")
        for counter in 0..<counters { try session.query("INSERT IGNORE INTO counters VALUES (\(counter), 0)") }
    }

    public func start() {
        for client in 0..<clients {
            finished.enter()
            Thread { [self] in
                run(client)
                finished.leave()
            }.start()
        }
    }

    public func stop() {
        lock.withLock { stopped = true }
        finished.wait()
    }

    public func whilePaused(_ body: () throws -> Void) rethrows {
        stop()
        lock.withLock { stopped = false }
        defer { start() }
        try body()
    }

    public var lastAcknowledged: Double? { lock.withLock { confirmed.last?.confirmed } }
    public func lastAcknowledged(at site: String) -> Double? {
        lock.withLock { confirmed.last { $0.site == site }?.confirmed }
    }
    public var acknowledgedCount: Int { lock.withLock { confirmed.count } }
    /// In the order of their confirmations.
    public var commits: [Commit] { lock.withLock { confirmed } }
    /// By MariaDB's error number; 0 for connections that broke.
    public var refused: [UInt32: Int] { lock.withLock { refusals } }
    private var isStopped: Bool { lock.withLock { stopped } }

    /// The longest time without an acknowledged write since `mark`, seconds.
    public func longestGap(since mark: Double) -> Double {
        lock.withLock {
            var last = mark
            var gap = 0.0
            for time in confirmed.lazy.map(\.confirmed) where time >= mark {
                gap = max(gap, time - last)
                last = time
            }
            return gap
        }
    }

    private func run(_ client: Int) {
        var session: SQLSession?
        var attempt = client
        while !isStopped {
            guard !isTooFarAhead() else {
                usleep(100_000)
                continue
            }
            do {
                if session == nil {
                    attempt += 1
                    session = try connect(client, attempt)
                }
                guard let session else { continue }
                let id = lock.withLock {
                    defer { nextID += 1 }
                    return nextID
                }
                try session.query("START TRANSACTION")
                // Behind a proxy, only the node knows its site.
                let insert =
                    "INSERT INTO appends VALUES (\(id), @@wsrep_node_name, 'row \(id)') RETURNING LEFT(node, 1)"
                let site = try session.query(insert).scalar ?? ""
                try session.query("UPDATE counters SET value = value + 1 WHERE id = \(id % counters)")
                let sent = Workload.now
                try session.query("COMMIT")
                lock.withLock { confirmed.append(Commit(id: id, site: site, sent: sent, confirmed: Workload.now)) }
                if restMicroseconds > 0 { usleep(restMicroseconds) }
            } catch {
                let number = (error as? SQLError).map { $0.kind == .server ? $0.errno : 0 } ?? 0
                lock.withLock { refusals[number, default: 0] += 1 }
                if number == 1213 { continue }
                if number == 1290, targets == .everywhere, (try? session?.query("ROLLBACK")) != nil {
                    usleep(50_000)
                    continue
                }
                session?.close()
                session = nil
                usleep(max(20_000, restMicroseconds))
            }
        }
        session?.close()
    }

    private func isTooFarAhead() -> Bool {
        guard let backlogMax, lock.withLock({ confirmed.count - replicated }) >= backlogMax else { return false }
        let counts = lab.clusters.map { cluster in
            guard let session = try? cluster.nodes[0].client() else { return 0 }
            defer { session.close() }
            return (try? session.query("SELECT COUNT(*) FROM appends").scalar).flatMap { Int($0) } ?? 0
        }
        return lock.withLock {
            replicated = max(replicated, counts.min() ?? 0)
            return confirmed.count - replicated >= backlogMax
        }
    }

    private func connect(_ client: Int, _ attempt: Int) throws -> SQLSession {
        let isAtA = client.isMultiple(of: 2)
        if targets == .proxies || targets != .primaryNodes && client < 2 {
            return try (isAtA ? lab.agentA : lab.agentB).proxyClient(readTimeout: .seconds(8))
        }
        let nodes = try (targets != .everywhere ? lab.primary().cluster : isAtA ? lab.a : lab.b).nodes
        let node = nodes[(targets != .everywhere ? attempt : client / 2) % nodes.count]
        return try node.client(readTimeout: .seconds(8), connectTimeout: .seconds(1))
    }

    /// What was acknowledged and is not on the node.
    public func missing(on node: GaleraNode) throws -> [UInt64] {
        let session = try node.administrator()
        defer { session.close() }
        var present: Set<UInt64> = []
        let confirmed = Set(commits.map(\.id))
        try session.stream("SELECT id FROM \(identifier: LabNode.schema).appends") { row in
            if let text = row[0], let id = UInt64(text) { present.insert(id) }
        }
        return confirmed.subtracting(present).sorted()
    }
}
