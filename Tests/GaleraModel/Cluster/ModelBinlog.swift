import ClusterCore
import MariaDBWire
import Probes

/// All binary log files of a node.
package struct ModelBinlog: Sendable {
    struct File: Sendable {
        enum Ending { case open, rotated, stopped, torn }

        let number: Int
        /// The last GTID of each domain and server id before this file.
        let before: [GTID]
        /// Whether a start of the server opened the file, instead of a rotation.
        let beginsRun: Bool
        var ending: Ending = .open
    }

    private(set) var files: [File] = []
    package private(set) var transactions: [ModelTransaction] = []
    /// The last GTID of each domain and server id, in the order in which they were logged.
    private var latest: [GTID]

    init(after start: GTIDState = GTIDState()) { latest = start.gtids }

    /// The GTID state before the oldest file.
    var start: GTIDState { GTIDState(files.first?.before ?? latest) }
    var state: GTIDState { GTIDState(latest) }
    var currentFile: Int { files.last?.number ?? 0 }
    /// `gtid_binlog_pos`: the GTID that was logged last in each domain, which need not be the highest.
    package var position: GTIDPosition {
        GTIDPosition(latest.filter { gtid in gtid == latest.last { $0.domain == gtid.domain } })
    }

    var restarts: [BinlogRestart] {
        files.enumerated().filter(\.element.beginsRun).map { index, file in
            let cause: BinlogRestart.Cause =
                index == 0 ? .unknown : files[index - 1].ending == .stopped ? .cleanStop : .crash
            return BinlogRestart(file: file.number, state: GTIDState(file.before), cause: cause)
        }
    }

    mutating func openFile(beginsRun: Bool) {
        if !beginsRun { endFile(.rotated) }
        files.append(File(number: currentFile + 1, before: latest, beginsRun: beginsRun))
    }

    mutating func endFile(_ ending: File.Ending) { if !files.isEmpty { files[files.count - 1].ending = ending } }

    /// Starts a new file, and deletes all others.
    mutating func purge() {
        openFile(beginsRun: false)
        (files, transactions) = (files.suffix(1), [])
    }

    mutating func append(_ transaction: ModelTransaction) {
        transactions.append(transaction)
        latest.removeAll { $0.hasSameWriter(as: transaction.gtid) }
        latest.append(transaction.gtid)
    }

    /// What the server sends to a replica that connects at `position`.
    func dump(after position: GTIDPosition) throws(BinlogClientError) -> ModelDump {
        let known = position.gtids.filter { gtid in latest.contains { $0.domain == gtid.domain } }
        for gtid in known where !latest.contains(where: { $0.hasSameWriter(as: gtid) && $0.sequence >= gtid.sequence })
        {
            let code: BinlogClientError.Code = self.position.covers(gtid) ? .positionDiverged : .positionUnknown
            throw BinlogClientError(code, "\(gtid) is not in the binlog")
        }
        guard let first = files.last(where: { $0.begins(atOrBefore: position) }) else {
            throw BinlogClientError(.positionPurged, "the binlog begins after \(start)")
        }
        let torn = files.first { $0.number >= first.number && $0.ending == .torn }
        var sought = known.filter { !first.before.contains($0) }
        var dump = ModelDump(endsAtTornEvent: torn != nil)
        for transaction in transactions where (first.number...(torn?.number ?? .max)).contains(transaction.file) {
            if let index = sought.firstIndex(where: { $0.domain == transaction.gtid.domain }) {
                guard sought[index].server == transaction.gtid.server,
                    sought[index].sequence <= transaction.gtid.sequence, sought.remove(at: index) != transaction.gtid
                else { continue }
            }
            dump.transactions.append(transaction)
        }
        return dump
    }
}

/// The transactions that a binlog has for a new reader.
struct ModelDump: Sendable {
    var transactions: [ModelTransaction] = []
    let endsAtTornEvent: Bool

    static let tornEvent: String = "binlog truncated in the middle of event"
}

extension ModelBinlog.File {
    /// Whether the server takes this file to hold everything after `position`.
    fileprivate func begins(atOrBefore position: GTIDPosition) -> Bool {
        before.allSatisfy { earlier in
            guard let wanted = position[earlier.domain] else { return false }
            return wanted.server != earlier.server || wanted.sequence > earlier.sequence
                || wanted == before.last { $0.domain == earlier.domain }
        }
    }
}

extension GTID {
    fileprivate func hasSameWriter(as other: GTID) -> Bool { domain == other.domain && server == other.server }
}

extension BinlogClientError {
    /// Error 1236, with which a server ends a stream that it cannot continue.
    static func fatal(_ message: String) -> Self {
        Self(.serverError, "the dump failed", server: MySQLErrorPacket(code: 1236, sqlState: "HY000", message: message))
    }
}
