import MariaDBClient

/// Order entry, cascades and DDL on tables that exceed the buffer pool, at whichever site takes writes. It keeps the
/// standby's parallel appliers and its prefetcher busy while faults hit.
public final class ColdBridgeLoad {
    public static let serverOptions = ColdData.serverOptions(poolMB: 16)
    private static let scale = 0.12

    private let lab: BridgeLab
    private let connect: @Sendable () throws -> SQLSession
    private var rows: TransactionLoad?
    private var committed = 0
    private let definitions: TransactionLoad?
    private var lastPagesRead: [String: Double] = [:]
    /// How many pages the agents have prefetched, as far as ``sample()`` has seen.
    private var pagesRead = 0.0
    private var samples = 0
    private var parallelSamples = 0

    public init(lab: BridgeLab, withDDL: Bool = true) throws {
        self.lab = lab
        for work in [ApplyWorkload.orderEntry, .cascades] {
            try work.prepare(lab.a.nodes[0].client(), scale: Self.scale)
        }
        try lab.waitUntilEqualPositions(from: lab.a)
        connect = {
            try lab.primary().cluster.anyNode().client(readTimeout: .seconds(10), connectTimeout: .seconds(1))
        }
        definitions = withDDL ? Self.alterTables(at: lab, connect) : nil
        resumeRows()
    }

    public func resumeRows() {
        rows = TransactionLoad(clients: 4, restMicroseconds: 100_000, connect: connect) {
            (Int.random(in: 0..<3) == 0 ? ApplyWorkload.cascades : .orderEntry).transaction(scale: Self.scale)
        }
    }

    public func pauseRows() {
        guard let load = rows.take() else { return }
        load.stop()
        committed += load.count
    }

    /// DDL pauses while a node of the primary site is missing. During an SST, it can damage the joiner's copy of the
    /// table, with or without a bridge.
    private static func alterTables(at lab: BridgeLab, _ connect: @escaping @Sendable () throws -> SQLSession)
        -> TransactionLoad
    {
        TransactionLoad(clients: 1, restMicroseconds: 3_000_000, connect: connect) {
            guard try lab.primary().cluster.nodes.allSatisfy(\.isSynced) else { throw LabError("a node is missing") }
            let changes = [
                "purchases ADD COLUMN IF NOT EXISTS extra INT FIRST", "purchases DROP COLUMN IF EXISTS extra",
                "articles ADD INDEX IF NOT EXISTS by_stock (stock)", "articles DROP INDEX IF EXISTS by_stock",
            ]
            return ["ALTER TABLE " + changes[.random(in: changes.indices)]]
        }
    }

    /// Call this before each fault, because an agent's counters end with it.
    public func sample() {
        samples += 1
        let agents = [lab.agentA, lab.agentB]
        if agents.contains(where: { (try? $0.metric("wolfscale_bridge_channel_parallel")) == 1 }) {
            parallelSamples += 1
        }
        for agent in agents {
            guard let pages = try? agent.prefetchMetric("pages_read_total").reduce(0, +) else { continue }
            let last = lastPagesRead.updateValue(pages, forKey: agent.id) ?? 0
            pagesRead += pages >= last ? pages - last : pages
        }
    }

    /// - Returns: A summary. Throws unless transactions and DDL have committed, and the standby has waited for its disk.
    public func stop() throws -> String {
        pauseRows()
        definitions?.stop()
        sample()
        let summary =
            "\(committed) orders and cascades, \(definitions?.count ?? 0) DDL statements, \(Int(pagesRead)) pages "
            + "prefetched, small parallel batches in \(parallelSamples) of \(samples) samples"
        guard committed > 0, definitions?.count != 0, pagesRead > 0 || parallelSamples > 0 else {
            throw LabError("the data was not cold: \(summary)")
        }
        return summary
    }
}
