import MariaDBWire
import Statements

/// With `autocommit = 0`, every read belongs to a transaction. Until the transaction writes or locks, its reads can be answered by a replica,
/// if the isolation level is READ COMMITTED: each read then has a snapshot of its own anyway. With REPEATABLE READ, the reads after the first
/// write would see another snapshot than those before it, so all of them go to the leader (decision 32).
///
/// No transaction is open at the replica meanwhile. The client sees the flags that one server would send.
extension SessionMachine {
    static let isolationQuestion = SessionStep("SELECT @@global.tx_isolation", .readIsolation)
    private static let ownSnapshots: Set<String> = ["READ-COMMITTED", "READ-UNCOMMITTED"]

    /// Whether a replica could serve this read of an `autocommit = 0` session, if the isolation level allows.
    func wouldReadAhead(_ request: ClientCommand) -> Bool {
        !flags.contains(.autocommit) && leader?.isInTransaction != true && request.summary.route == .replica
            && !request.wantsLeader && replica?.isInTransaction != true && consistency != .leader
    }

    func readsAhead(_ request: ClientCommand) -> Bool {
        guard wouldReadAhead(request) else { return false }
        let own = settings.variables["tx_isolation"] ?? settings.variables["transaction_isolation"]
        return Self.ownSnapshots.contains(own?.value ?? defaultIsolation ?? "")
    }

    /// Ends a transaction that has only read at replicas. Returns false when there is none.
    mutating func endsReadsAhead() -> Bool {
        guard flags.contains(.inTransaction), !flags.contains(.autocommit), let leader, !leader.isInTransaction,
            leader.epoch == servers.leaderEpoch, leader.holds.isEmpty, replica?.isInTransaction != true
        else { return false }
        flags.remove(.inTransaction)
        return true
    }
}

extension ServerStatus {
    /// The status flags that a server with `autocommit = 0` would send after a read.
    var ahead: ServerStatus { subtracting(.autocommit).union(.inTransaction) }
}
