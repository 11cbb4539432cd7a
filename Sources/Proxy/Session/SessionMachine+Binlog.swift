import MariaDBWire
import NIOCore
import Statements

/// Keeps the proxy from confirming a write that bypassed the quorum. (I18)
///
/// A server whose binary log has switched itself off still commits, but reports no GTID with the OK. Neither does a
/// write that needs no log entry, so the proxy then asks the server before it passes the OK on.
extension SessionMachine {
    /// Whether the answer in flight may confirm a write.
    var mayHaveUnloggedWrite: Bool {
        current?.place == .leader && current?.command != Command.prepare
            && (current?.summary.effects.contains(.writes) == true || leader?.hasUnloggedWrite == true)
    }

    /// Tracks whether the session has a write without a GTID. Call it for each OK or EOF packet that may confirm a
    /// write, after applying its session state changes.
    mutating func trackUnloggedWrite(_ status: StatusPacket, _ payload: UnsafeRawBufferPointer) {
        guard let request = current else { return }
        let effects = request.summary.effects
        let isRolledBack = request.summary.verb == .rollback && !status.flags.contains(.inTransaction)
        if request.hasGTID || isRolledBack {
            current?.hasGTID = false
            leader?.hasUnloggedWrite = false
        } else if effects.contains(.writes) {
            // Neither DDL nor a write with RETURNING reports affected rows.
            let returnsRows = request.summary.verb == .atomicWrite && status.endsRows
            if returnsRows || effects.contains(.endsTransaction) || status.hasChangedRows(payload) {
                leader?.hasUnloggedWrite = true
            }
        }
    }

    /// The statement that must succeed before the client gets the last packet of an answer; nil if none must.
    mutating func binlogCheck(after status: StatusPacket) -> String? {
        guard leader?.hasUnloggedWrite == true, !status.flags.contains(.inTransaction), let request = current else {
            return nil
        }
        leader?.hasUnloggedWrite = false
        // BINLOG_GTID_POS() fails if the binary log is off. The check leaves ROW_COUNT() at 0 or 1, as the write did.
        let call = "BINLOG_GTID_POS('wolfscale',0)"
        if status.affectedRows == 0 { return "DO \(call)" }
        let isUnloggedOnPurpose =
            leader?.holds.contains(.temporaryTable) == true || leader?.untold.mayHaveTables == true
            || request.summary.mayMakeTables && request.isWhole || settings.variables["sql_log_bin"]?.value == "OFF"
        if status.affectedRows > 1, isUnloggedOnPurpose { return nil }
        return "SELECT \(call) INTO @wolfscale_binlog"
    }

    /// - Returns: whether the write may be confirmed.
    mutating func binlogChecked(_ answer: InternalAnswer) -> Bool {
        switch answer {
        case .changes(let changes): take(changes)
        case .error(let error): return error.code != Self.noBinaryLogging && !error.isGoodbye
        case .value, .prepared: break
        }
        return true
    }

    private static let noBinaryLogging: UInt16 = 1381
}
