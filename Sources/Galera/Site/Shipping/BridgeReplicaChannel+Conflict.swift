import APIModel
import ClusterCore
import MariaDBClient
import MariaDBWire
import NIOCore
import Orphans
import Platform
import Probes
import Reconciler
import ReplicatedLog

/// Shows an administrator the row at which the applier stopped. The result holds row data: never log it.
extension BridgeReplicaChannel {
    /// - Returns: nil when the applier has not stopped at an error.
    func conflict() async throws -> BridgeApplyConflict? {
        var stopped = holder
        if case .following(.faulted(let id, _)) = site.state { stopped = id }
        guard let endpoint = stopped.map({ site[$0] }) else { return nil }
        if let partial = site.memory.partialTransaction {
            return BridgeApplyConflict(node: endpoint.name, error: partial, transaction: nil, conflict: nil)
        }
        let runner = SQLRunner(endpoint.login, deadline: .seconds(25), name: "conflict")
        defer { runner.close() }
        let channel = try await runner.queryChannels("SHOW ALL SLAVES STATUS").dictionaries.first {
            $0["Connection_name"] == ChannelSource.bridgeChannel
        }
        guard let error = channel?["Last_SQL_Error"]?.shortened(to: 2_000), !error.isEmpty else { return nil }
        let seen: GaleraObservation = try await site.observe(endpoint, inSync: false)
        // The position is past such a statement, so the next transaction is not the one that failed.
        if let rolledBack = try await site.rolledBackCreateSelect(at: endpoint, seen) {
            return BridgeApplyConflict(
                node: endpoint.name, error: "\(error). \(rolledBack)", transaction: nil, conflict: nil)
        }
        let held = try await site.channelStart(after: seen.position)
        guard let events = try await readLog({ try Self.firstTransaction(after: held, in: $0) }) else {
            return BridgeApplyConflict(node: endpoint.name, error: error, transaction: nil, conflict: nil)
        }
        return try await runner.run { [node = endpoint.name] session throws(SQLError) in
            let transaction = DecodedBinlogTransaction(events)
            var writer = CheckedRowChangeApplier(isDryRun: true)
            try writer.prepare(session)
            var conflict: OrphanApplyOutcome?
            for change in transaction.changes where conflict == nil {
                conflict = try writer.write(change, session).map {
                    OrphanApplyOutcome(gtid: transaction.name, result: $0.result, reason: $0.reason, change: $0.change)
                }
            }
            let displayed = DisplayedTransaction(transaction, bytesMax: 16 << 10) { name in
                try? writer.catalog.table(name, session)
            }
            return BridgeApplyConflict(node: node, error: error, transaction: displayed, conflict: conflict)
        }
    }

    private nonisolated static func firstTransaction(after position: GTIDPosition, in log: Log) throws -> ByteBuffer? {
        var splitter = BinlogTransactionSplitter()
        var next = try log.start(for: position)
        while next <= log.last {
            let batches = try log.read(from: next, bytesMax: 1 << 20)
            guard let last = batches.last?.last else { break }
            next = last.next
            for batch in batches where batch.kind != .noOp && batch.kind != .membership {
                for entry in try batch.entries() {
                    guard let gtid = entry.gtid, !position.covers(gtid) else { continue }
                    if let events = try splitter.append(entry.body).first { return events }
                }
            }
        }
        return nil
    }
}
