import ClusterCore
import DataTransfer
import Foundation
import MariaDBClient
import Platform
import Synchronization

/// What a fenced site holds before it is resynchronised: its definitions, and the checksums of its rows.
///
/// Several sessions compute the checksums, which become the site's ``signature`` as they go.
final class FencedSiteSurvey: Sendable {
    /// One node's copy of a table.
    struct TableCopy {
        let table: ResyncTable
        let session: SQLSession
    }

    struct Progress {
        /// The estimated size of the tables that must be read, and of what has been read.
        var totalBytes: UInt64 = 0
        var readBytes: UInt64 = 0
        /// The key ranges in the signature so far.
        var ranges: Int = 0
    }

    private enum Work: Sendable {
        case table(TableName, isKept: Bool)
        case slice(ResyncTableSlice, ResyncTableSignature)
    }

    private struct State {
        var progress: Progress = Progress()
        var copies: [TableName: [TableCopy]] = [:]
        var unreadable: [TableName: String] = [:]
        /// Why a table could not be read to the end after a part of its checksums was sent.
        var damage: String?
        /// The table of the last `signature` frame.
        var current: TableName?
        var endsTables: Bool = false
    }

    let definitions: SiteDefinitions
    /// The encoded frames of the site's signature.
    let signature: TransferSpoolFile
    private let tables: [TableName: SiteDefinitions.CreatedTable]
    private let readers: [SQLSession]
    /// Each worker's sessions, one at each node.
    private let workers: [[SQLSession]]
    private let distrusted: VolatileTables
    private let queue: ParallelQueue<Work> = ParallelQueue()
    private let state: Mutex<State> = Mutex(State())

    /// - Parameters:
    ///   - readers: A session at each node, for the users of ``copies(of:)``. The first that can read a table is compared.
    ///   - sessions: How many sessions read at once. Nodes that are short of connections get fewer.
    ///   - distrusted: The tables that are copied whole in any case.
    init(
        _ definitions: SiteDefinitions, at readers: [SQLSession], sessions: Int, distrusted: VolatileTables,
        scratchDirectory: String
    ) throws {
        self.definitions = definitions
        self.readers = readers
        self.distrusted = distrusted
        tables = Dictionary(definitions.tablesWithRows.map { ($0.entry.tableName, $0) }) { first, _ in first }
        // A primary site of an earlier release needs the whole signature again after an outage.
        signature = try TransferSpoolFile(in: scratchDirectory, retainedBytes: .max / 2)
        workers = [try readers.map(Self.connect)] + (1..<sessions).compactMap { _ in try? readers.map(Self.connect) }
    }

    /// A fenced site does not change, so only the first statement waits for the node to catch up with its cluster.
    private static func connect(like reader: SQLSession) throws(SQLError) -> SQLSession {
        let session: SQLSession = try SQLSession(reader.configuration)
        try session.query("SELECT 1")
        try session.query("SET SESSION wsrep_sync_wait = 0")
        return session
    }

    var sessionCount: Int { workers.count }
    var progress: Progress { state.withLock { $0.progress } }
    /// The tables that no node can read to the end, each with the error.
    var unreadable: [TableName: String] { state.withLock { $0.unreadable } }

    /// The distinct readable copies of a table that the signature has reached. Only a table that Galera does not
    /// replicate can have several.
    func copies(of table: TableName) -> [TableCopy] { state.withLock { $0.copies[table] ?? [] } }

    /// Lets ``run()`` proceed.
    ///
    /// - Parameters:
    ///   - order: The primary site's tables, which are read first; nil if its release takes the signature only whole.
    ///   - kept: The tables that are known to be equal, and are not read.
    func begin(order: [TableName]?, keeping kept: Set<TableName> = []) {
        let first: Set<TableName> = Set(order ?? [])
        let names: [TableName] =
            (order ?? []) + definitions.tablesWithRows.map(\.entry.tableName).filter { !first.contains($0) }
        state.withLock { state in
            state.endsTables = order != nil
            state.progress.totalBytes = names.filter { !kept.contains($0) }.reduce(0) {
                $0 + (tables[$1]?.entry.bytes ?? 0)
            }
        }
        queue.append(names.map { .table($0, isKept: kept.contains($0)) })
        queue.complete()
    }

    /// Waits for ``begin(order:keeping:)``, and returns when the signature is complete.
    func run() throws {
        try queue.run(workers: workers.count, interrupt: { [self] in interruptWorkers() }) { [self] work, worker in
            switch work {
            case .table(let name, let isKept): try open(name, isKept: isKept, at: workers[worker])
            case .slice(let slice, let table): try read(slice, of: table, workers[worker][0])
            }
        }
        for session in workers.joined() { session.close() }
        if let damage = state.withLock({ $0.damage }) { throw DataTransferError(damage) }
        try signature.append(ResyncFrame.end.encoded())
        signature.complete()
    }

    /// May be called from any thread.
    func close() {
        queue.fail()
        interruptWorkers()
        signature.close()
    }

    private func interruptWorkers() { for session in workers.joined() { session.interrupt() } }

    private func open(_ name: TableName, isKept: Bool, at nodes: [SQLSession]) throws {
        guard let (entry, creation) = tables[name] else { return try end(name) }
        var opened: [(node: Int, table: ResyncTable)] = []
        var damage: SQLError?
        for (node, session) in nodes.enumerated() {
            do { opened.append((node, try ResyncTable(name, session))) } catch {
                guard error.isUnreadableTable else { throw error }
                damage = error
            }
        }
        let definition: ExactText? = distrusted.contains(name) ? nil : SiteDefinitions.comparable(creation)
        guard damage == nil, definition != nil, opened.allSatisfy(\.table.isInnoDB) else {
            try readWhole(name, definedAs: definition, opened, damage: damage, at: nodes)
            state.withLock { $0.progress.readBytes += entry.bytes }
            return try end(name)
        }
        let table: ResyncTable = opened[0].table
        state.withLock { $0.copies[name] = [TableCopy(table: table, session: readers[0])] }
        let head: ResyncTableSignature = ResyncTableSignature(name: name, layout: table.layout, definition: definition)
        guard !isKept else {
            try append(nil, to: head)
            return try end(name)
        }
        try notingDamage(to: name) {
            queue.prepend(try ResyncTableSlice.all(of: table, bytes: entry.bytes, nodes[0]).map { .slice($0, head) })
        }
    }

    private func read(_ slice: ResyncTableSlice, of table: ResyncTableSignature, _ session: SQLSession) throws {
        try notingDamage(to: table.name) {
            try slice.table.forEachRange(in: slice.keys, session) { try append(.checksums($0, $1), to: table) }
            state.withLock { $0.progress.readBytes += slice.bytes }
            if slice.finish() { try end(table.name) }
        }
    }

    /// The signature cannot take back a table's checksums, so damage fails this attempt. The other tables are still
    /// read, so that the next attempt knows all damaged ones.
    private func notingDamage(to name: TableName, _ body: () throws -> Void) throws {
        do { try body() } catch let error as SQLError where error.isUnreadableTable {
            distrusted.insert(name)
            state.withLock { $0.damage = "cannot read \(name) at this site, so it will be copied whole: \(error)" }
        }
    }

    /// Reads a table that may be damaged, or may differ between the nodes, before anything of it is sent.
    private func readWhole(
        _ name: TableName, definedAs definition: ExactText?, _ opened: [(node: Int, table: ResyncTable)],
        damage: SQLError?, at nodes: [SQLSession]
    ) throws {
        var damage: SQLError? = damage
        var readable: [[Int64]: TableCopy] = [:]
        for (node, table) in opened where readable.isEmpty || !table.isInnoDB {
            do {
                readable[try table.checksums(of: ResyncKeyRange(), count: 1, nodes[node])] = TableCopy(
                    table: table, session: readers[node])
            } catch {
                guard error.isUnreadableTable else { throw error }
                damage = error
            }
        }
        let damaged: [TableCopy] = opened.suffix(1).map { TableCopy(table: $0.table, session: readers[$0.node]) }
        state.withLock { state in
            state.copies[name] = readable.isEmpty ? damaged : Array(readable.values)
            if readable.isEmpty { state.unreadable[name] = damage?.message }
        }
        guard readable.count == 1, let (sums, copy) = readable.first else { return }
        try append(
            .checksums(ResyncKeyRange(), sums),
            to: ResyncTableSignature(
                name: name, layout: copy.table.layout, definition: damage == nil ? definition : nil))
    }

    private func append(_ checksums: ResyncFrame?, to table: ResyncTableSignature) throws {
        let encoded: [UInt8]? = try checksums?.encoded()
        try state.withLock { state in
            if exchange(&state.current, with: table.name) != table.name {
                try signature.append(ResyncFrame.signature(table).encoded())
            }
            guard let encoded else { return }
            try signature.append(encoded)
            state.progress.ranges += 1
        }
    }

    private func end(_ table: TableName) throws {
        try state.withLock { if $0.endsTables { try signature.append(ResyncFrame.tableEnd(table).encoded()) } }
    }
}
