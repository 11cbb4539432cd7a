import ClusterCore
import DataTransfer
import Platform
import Synchronization

/// Receives a fenced site's signature at the primary site, over any number of connections, and turns it into work.
final class ResyncSignatureInbox: Sendable {
    struct Item: Sendable {
        let table: TableName
        /// Where a range's checksums are stored; nil for the end of the table.
        fileprivate let record: UInt64?
    }

    private struct State {
        var receivedBytes: UInt64 = 0
        var isComplete: Bool = false
        var isClosed: Bool = false
        var current: TableName?
        var signatures: [TableName: ResyncTableSignature] = [:]
        var ended: Set<TableName> = []
        /// How many items of each table are waiting or in progress.
        var unfinished: [TableName: Int] = [:]
    }

    let work: ParallelQueue<Item> = ParallelQueue()
    /// Whether the other site ends each table. An earlier release sends its whole signature before it reads the answer.
    let isConcurrent: Bool
    private let file: RowFile
    /// The log is on the same disk.
    private let bytesMax: UInt64
    private let state: Mutex<State> = Mutex(State())

    init(in directory: String, isConcurrent: Bool) throws {
        self.isConcurrent = isConcurrent
        file = try RowFile(temporaryIn: directory)
        bytesMax = try DiskSpace(of: directory).availableBytes / 2
    }

    /// The offset in the signature at which a new connection continues.
    var receivedBytes: UInt64 { state.withLock { $0.receivedBytes } }
    var isComplete: Bool { state.withLock { $0.isComplete } }
    var tableCount: Int { state.withLock { $0.signatures.count } }

    func signature(of table: TableName) -> ResyncTableSignature? { state.withLock { $0.signatures[table] } }

    /// Reads frames from one connection, until that or the signature ends.
    ///
    /// - Parameter offset: Where in the signature the connection begins. An older one may still be delivering frames.
    func receive(from source: some BlockingByteReader, at offset: UInt64) throws {
        var offset: UInt64 = offset
        while !isComplete, let (frame, bytes) = try ResyncFrame.read(from: source) {
            try state.withLock { state in
                guard offset == state.receivedBytes, !state.isClosed else { return }
                try add(frame, to: &state)
                state.receivedBytes += UInt64(bytes)
            }
            offset += UInt64(bytes)
        }
    }

    /// Ends the tables of a signature that has arrived whole.
    func end(_ tables: [TableName]) { state.withLock { for table in tables { end(table, in: &$0) } } }

    /// Ends the work, and discards all later frames.
    func close(_ error: any Error = CancellationError()) {
        state.withLock { $0.isClosed = true }
        work.fail(error)
    }

    /// Nil for the end of a table.
    func checksums(in item: Item) throws -> (range: ResyncKeyRange, sums: [Int64])? {
        guard var position = item.record else { return nil }
        guard case .checksums(let range, let sums) = try ResyncFrame(decoding: file.read(at: &position)) else {
            throw file.damage
        }
        return (range, sums)
    }

    /// Records that an item is done, and returns whether that has completed its table.
    func finish(_ item: Item) -> Bool {
        state.withLock { state in
            state.unfinished[item.table, default: 0] -= 1
            return state.unfinished[item.table] == 0 && state.ended.contains(item.table)
        }
    }

    private func add(_ frame: ResyncFrame, to state: inout State) throws {
        switch frame {
        case .signature(let signature):
            state.current = signature.name
            state.signatures[signature.name] = signature
        case .checksums:
            guard let table = state.current, !state.ended.contains(table) else { throw ResyncFrame.unreadable }
            guard file.end < bytesMax else {
                throw DataTransferError("the checksums need more than half of the free space in node.data_dir")
            }
            state.unfinished[table, default: 0] += 1
            work.append([Item(table: table, record: try file.append(frame.encoded()[...]))])
        case .tableEnd(let table): end(table, in: &state)
        case .end:
            state.isComplete = true
            work.complete()
        case .catalog, .order, .resume, .table, .buckets, .rows, .insert, .rangeCompared, .equalTable, .history,
            .historyIsComplete, .failed:
            throw ResyncFrame.unreadable
        }
    }

    private func end(_ table: TableName, in state: inout State) {
        guard state.ended.insert(table).inserted else { return }
        state.unfinished[table, default: 0] += 1
        work.append([Item(table: table, record: nil)])
    }
}
