import ClusterCore
import MariaDBClient

/// What a node keeps in InnoDB. A commit changes all of it atomically.
package struct ModelEngine: Sendable {
    package var tables: [ModelTable: [Int: Int]] = [:]
    /// The UUID of the cluster, and the seqno of the last write set from it.
    var stateID: String
    package internal(set) var seqno: UInt64 = 0
    /// The node's GTID counter. Each node counts for itself.
    package var lastGTID: GTID
    /// `gtid_slave_pos`
    package var replicaPosition: GTIDPosition = GTIDPosition()
    package var positions: ModelPositionTable = ModelPositionTable()
    /// `mysql.wolfscale_primary`, which is not replicated.
    package var primarySiteRecords: [String: PrimarySiteRecord] = [:]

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

/// A node's data directory.
package struct ModelDisk: Sendable {
    package var engine: ModelEngine
    package internal(set) var binlog: ModelBinlog = ModelBinlog()
}

extension SQLError {
    static func server(_ errno: UInt32, _ message: String) -> SQLError {
        SQLError(kind: .server, errno: errno, message: message)
    }
    static let notReady: SQLError = .server(1047, "WSREP has not yet prepared node for application use")
}
