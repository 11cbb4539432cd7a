import ClusterCore
import MariaDBClient

/// How far a server's applier has got, and what the server can spare.
struct ApplierSample {
    /// The last committed transactions, from `gtid_binlog_pos`.
    var position: GTIDPosition = GTIDPosition()
    /// `gtid_slave_pos`, which is ahead after a copy. A Galera node's appliers also advance it before they commit, and
    /// in any order.
    var replicaPosition: GTIDPosition = GTIDPosition()
    /// How many rows the server has changed since it started. It shows the progress inside a transaction.
    var changedRows: Int = 0
    /// How many pages the server's threads have waited for since it started.
    var diskReads: Int = 0
    /// The part of the buffer pool that holds pages until they are used again (`innodb_old_blocks_pct`).
    var oldPages: Int = 0
    var freeConnections: Int = 0
    /// The account's `max_user_connections`; 0 for no limit.
    var accountConnectionsMax: Int = 0

    /// How many of an account's limited connections are left to the agent's other work.
    private static let accountConnectionsReserved: Int = 16

    /// Prefetching may take a quarter of the connections that would be free without it.
    func connectionsToSpare(ownReaders: Int) -> Int {
        let free: Int = (freeConnections + ownReaders) / 4
        guard accountConnectionsMax > 0 else { return free }
        return min(free, (accountConnectionsMax - Self.accountConnectionsReserved) / 2)
    }
}

extension ApplierSample {
    /// Blocks.
    init(_ session: SQLSession) throws(SQLError) {
        let rows: [[String?]] = try session.query(
            """
            SELECT @@gtid_binlog_pos, @@gtid_slave_pos, \
            @@innodb_buffer_pool_size DIV @@innodb_page_size * @@innodb_old_blocks_pct DIV 100, \
            @@max_connections, @@max_user_connections, VARIABLE_NAME, VARIABLE_VALUE \
            FROM information_schema.GLOBAL_STATUS WHERE VARIABLE_NAME IN \
            ('HANDLER_WRITE', 'HANDLER_UPDATE', 'HANDLER_DELETE', 'INNODB_BUFFER_POOL_READS', 'THREADS_CONNECTED')
            """
        ).rows
        func number(_ text: String?) -> Int { text.flatMap { Int($0) } ?? 0 }
        for row in rows {
            switch row[5] {
            case "INNODB_BUFFER_POOL_READS": diskReads = number(row[6])
            case "THREADS_CONNECTED": freeConnections = number(row[3]) - number(row[6])
            default: changedRows &+= number(row[6])
            }
        }
        guard let row = rows.first else { return }
        position = GTIDPosition(row[0] ?? "") ?? position
        replicaPosition = GTIDPosition(row[1] ?? "") ?? replicaPosition
        (oldPages, accountConnectionsMax) = (number(row[2]), number(row[4]))
    }

    /// How many rows an applier's largest open transaction has changed so far. Blocks.
    ///
    /// Call this rarely: it latches InnoDB's lock system, and the view is refreshed only after 0.1 s without readers.
    static func rowsInFlight(_ session: SQLSession) throws(SQLError) -> Int {
        try session.query(
            """
            SELECT MAX(trx_rows_modified) FROM information_schema.INNODB_TRX \
            JOIN information_schema.PROCESSLIST ON ID = trx_mysql_thread_id WHERE USER = 'system user'
            """
        ).scalar.flatMap { Int($0) } ?? 0
    }
}
