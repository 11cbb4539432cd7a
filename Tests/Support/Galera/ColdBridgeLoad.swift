import MariaDBClient

/// Order entry and DDL on tables that exceed the buffer pool, at whichever site takes writes. It keeps the standby's
/// prefetcher busy while faults hit.
public final class ColdBridgeLoad {
    public static let serverOptions = ColdData.serverOptions(poolMB: 16)
    private static let scale = 0.12

    private let lab: BridgeLab
    private let orders: TransactionLoad
    private let definitions: TransactionLoad
    private var lastPagesRead: [String: Double] = [:]
    /// How many pages the agents have prefetched, as far as ``sample()`` has seen.
    public private(set) var pagesRead = 0.0

    public init(lab: BridgeLab) throws {
        self.lab = lab
        try ApplyWorkload.orderEntry.prepare(lab.a.nodes[0].client(), scale: Self.scale)
        try lab.waitUntilEqualPositions(from: lab.a)
        let connect: @Sendable () throws -> SQLSession = {
            try lab.primary().cluster.anyNode().client(readTimeout: .seconds(10), connectTimeout: .seconds(1))
        }
        orders = TransactionLoad(clients: 2, restMicroseconds: 20_000, connect: connect) {
            ApplyWorkload.orderEntry.transaction(scale: Self.scale)
        }
        definitions = TransactionLoad(clients: 1, restMicroseconds: 3_000_000, connect: connect) {
            let changes = [
                "purchases ADD COLUMN IF NOT EXISTS extra INT FIRST", "purchases DROP COLUMN IF EXISTS extra",
                "articles ADD INDEX IF NOT EXISTS by_stock (stock)", "articles DROP INDEX IF EXISTS by_stock",
            ]
            return ["ALTER TABLE " + changes[.random(in: changes.indices)]]
        }
    }

    /// Call this before each fault, because an agent's counters end with it.
    public func sample() {
        for agent in [lab.agentA, lab.agentB] {
            guard let pages = try? agent.prefetchMetric("pages_read_total").reduce(0, +) else { continue }
            let last = lastPagesRead.updateValue(pages, forKey: agent.id) ?? 0
            pagesRead += pages >= last ? pages - last : pages
        }
    }

    /// - Returns: A summary. Throws unless orders, DDL and prefetching have all happened.
    public func stop() throws -> String {
        orders.stop()
        definitions.stop()
        sample()
        let summary = "\(orders.count) orders, \(definitions.count) DDL statements, \(Int(pagesRead)) pages prefetched"
        guard orders.count > 0, definitions.count > 0, pagesRead > 0 else {
            throw LabError("the data was not cold: \(summary)")
        }
        return summary
    }
}
