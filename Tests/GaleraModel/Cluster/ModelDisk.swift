import ClusterCore
import MariaDBClient
import MariaDBWire

/// What a node keeps in InnoDB. A commit changes all of it atomically.
package struct ModelEngine: Sendable {
    package var tables: [ModelTable: [Int: Int]] = [:]
    /// The UUID of the cluster, and the seqno of the last write set from it.
    var stateID: String
    package internal(set) var seqno: UInt64 = 0
    /// The node's GTID counter. Each node counts for itself.
    var lastGTID: GTID
    /// `gtid_slave_pos`
    var replicaPosition: GTIDPosition = GTIDPosition()

    /// Throws the error with which the changes would fail. As in MariaDB, a row is found by its key alone.
    func check(_ changes: [ModelChange]) throws(SQLError) {
        var exists: [ModelTable: [Int: Bool]] = [:]
        for change in changes {
            let isPresent = exists[change.table]?[change.id] ?? (tables[change.table]?[change.id] != nil)
            if change.before == nil, isPresent { throw .server(1062, "Duplicate entry in \(change.table.rawValue)") }
            if change.before != nil, !isPresent { throw .server(1032, "Can't find record in \(change.table.rawValue)") }
            exists[change.table, default: [:]][change.id] = change.after != nil
        }
    }

    /// The first change that expects another value than its row has by then; nil if all of them fit.
    package func firstConflict(in changes: [ModelChange]) -> ModelChange? {
        var changed: [ModelTable: [Int: Int?]] = [:]
        return changes.first { change in
            let earlier = changed[change.table, default: [:]].updateValue(change.after, forKey: change.id)
            return change.before != earlier ?? tables[change.table]?[change.id]
        }
    }

    mutating func apply(_ changes: [ModelChange]) {
        for change in changes { tables[change.table, default: [:]][change.id] = change.after }
    }
}

/// All binary log files of a node.
package struct ModelBinlog: Sendable {
    /// The GTID state before the oldest file.
    let start: GTIDState
    package private(set) var transactions: [ModelTransaction] = []
    /// The last GTID of each domain and server id, in the order in which they were logged.
    private var latest: [GTID]
    /// The last complete transaction of each file that ends inside an event.
    var tornAfter: Set<GTID> = []

    init(after start: GTIDState = GTIDState()) { (self.start, latest) = (start, start.gtids) }

    var state: GTIDState { GTIDState(latest) }
    /// `gtid_binlog_pos`: the GTID that was logged last in each domain, which need not be the highest.
    package var position: GTIDPosition {
        GTIDPosition(latest.filter { gtid in gtid == latest.last { $0.domain == gtid.domain } })
    }

    mutating func append(_ transaction: ModelTransaction) {
        transactions.append(transaction)
        latest.removeAll { $0.hasSameWriter(as: transaction.gtid) }
        latest.append(transaction.gtid)
    }

    /// What the server sends to a replica that connects at `position`.
    ///
    /// - Parameter isStrict: Requires that each GTID of `position` was logged, and not just a later one.
    func transactions(after position: GTIDPosition, isStrict: Bool) throws(BinlogClientError) -> [ModelTransaction] {
        var sought: [UInt32: GTID] = [:]
        for gtid in position.gtids where latest.contains(where: { $0.domain == gtid.domain }) {
            guard latest.contains(where: { $0.hasSameWriter(as: gtid) && $0.sequence >= gtid.sequence }) else {
                let code: BinlogClientError.Code = self.position.covers(gtid) ? .positionDiverged : .positionUnknown
                throw BinlogClientError(code, "\(gtid) is not in the binlog")
            }
            if start.position[gtid.domain] != gtid { sought[gtid.domain] = gtid }
        }
        guard position.covers(start.position) else {
            throw BinlogClientError(.positionPurged, "the binlog begins after \(start)")
        }
        var result: [ModelTransaction] = []
        for transaction in transactions {
            if let gtid = sought[transaction.gtid.domain] {
                guard gtid.server == transaction.gtid.server, gtid.sequence <= transaction.gtid.sequence else {
                    continue
                }
                sought[gtid.domain] = nil
                if gtid == transaction.gtid { continue }
                if isStrict { throw BinlogClientError(.positionUnknown, "the binlog is missing \(gtid)") }
            }
            result.append(transaction)
        }
        return result
    }
}

/// A node's data directory.
package struct ModelDisk: Sendable {
    package var engine: ModelEngine
    package internal(set) var binlog: ModelBinlog = ModelBinlog()
}

extension GTID {
    fileprivate func hasSameWriter(as other: GTID) -> Bool { domain == other.domain && server == other.server }
}

extension SQLError {
    static func server(_ errno: UInt32, _ message: String) -> SQLError {
        SQLError(kind: .server, errno: errno, message: message)
    }
    static let notReady: SQLError = .server(1047, "WSREP has not yet prepared node for application use")
}
