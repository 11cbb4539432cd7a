import ClusterCore
import MariaDBClient
import MariaDBWire
import NIOCore
import Statements

/// Updates the session's state from the databases' responses.
extension ProxySessionMachine {
    /// Reads the flags of an OK or EOF packet.
    mutating func applyStatus(_ status: OKOrEOFPacket) {
        guard let role = current?.role else { return }
        if current?.isReplicaReadInTransaction == true {
            flags.insert(.inTransaction)
            return
        }
        let endsReadOnly = flags.contains(.inReadOnlyTransaction) && !status.flags.contains(.inReadOnlyTransaction)
        if endsReadOnly, role == .leader, current?.summary.verb == .set {
            // SET autocommit = 1 ends a READ ONLY transaction, but MariaDB still refuses writes until the next read. So
            // the next statements stay here, as after SET TRANSACTION READ ONLY.
            leader?.heldState.insert(.nextTransaction)
        }
        let isAutocommit = status.flags.contains(.autocommit)
        // The server reports SET @@autocommit only through the status flags.
        if isAutocommit != flags.contains(.autocommit) {
            changed("autocommit", to: isAutocommit ? "1" : "0", at: role)
        }
        let hasChangedDialect = self[role]?.dialect != status.flags.dialect && !hasReportedDialect
        if hasChangedDialect, current?.summary.usesSetStatement == false { dialect = status.flags.dialect }
        self[role]?.dialect = status.flags.dialect
        hasReportedDialect = false
        flags = status.flags.subtracting([.sessionStateChanged, .moreResults, .cursorExists])
        let wasInTransaction = self[role]?.isInTransaction == true
        self[role]?.isInTransaction = status.flags.contains(.inTransaction)
        if role == .leader { applyLeaderStatus(status) }
        if mayNeedRemoteWait { trackRemoteWait(status, wasInTransaction: wasInTransaction) }
    }

    private mutating func applyLeaderStatus(_ status: OKOrEOFPacket) {
        if status.lastInsertID != 0 {
            leader?.heldState.insert(.lastInsertID)
            lostEffects.remove(.lastInsertID)
        }
        if current?.summary.effects.isSuperset(of: [.tracking, .writes]) == true {
            // The command may have switched the reporting of GTIDs off.
            (reads.unpublishedCommit, reads.positionIsUnknown) = (SessionCommitGTID(gtid: nil), true)
        }
        guard !status.isOK, let summary = current?.summary else { return }
        // An EOF packet carries no session state. After a write that calls no functions, only the GTID changed.
        let hasCommitted = summary.effects.contains(.writes) && !status.flags.contains(.inTransaction)
        if hasCommitted { reads.positionIsUnknown = true }
        if summary.usesSetStatement, summary.effects.isEmpty { return }
        if status.flags.contains(.sessionStateChanged), !status.flags.contains(.inTransaction) {
            reads.unpublishedCommit = SessionCommitGTID(gtid: nil)
        }
        if status.flags.contains(.sessionStateChanged), !hasCommitted || summary.effects.contains(.opaque) {
            // The next OK packet reports the change. It may be a GTID, as a read can write through a function.
            leader?.untracked.mayHaveMore = true
            reads.positionIsUnknown = true
            if summary.effects.contains(.opaque) { leader?.heldState.insert(.opaque) }
        }
    }

    /// Applies an OK packet's session state changes. Returns its payload with only those that the client tracks.
    mutating func rewrite(_ payload: UnsafeRawBufferPointer, _ status: OKOrEOFPacket) -> ByteBuffer {
        if let changes = status.changes, let role = current?.role {
            let setsNames = current?.setsNames ?? false
            let hadMore = role == .leader && leader?.untracked.mayHaveMore == true
            if hadMore { leader?.untracked.mayHaveMore = false }
            SessionTrackEntry.read(UnsafeRawBufferPointer(rebasing: payload[changes])) { change, _ in
                if setsNames, case .systemVariable(let name, _) = change,
                    ProxySessionSettings.characterSets.contains(name)
                {
                    return
                }
                take(change, from: role, hadMore)
            }
        }
        return tracking.filtered(payload, status)
    }

    /// - Parameter hadMore: The reported change may stem from an earlier statement.
    private mutating func take(_ change: SessionTrackEntry, from role: BackendRole, _ hadMore: Bool) {
        switch change {
        case .systemVariable("last_gtid", let value):
            if let gtid = GTID(value) {
                reads.position.advance(to: gtid)
                if role == .leader { reads.unpublishedCommit = SessionCommitGTID(gtid: gtid) }
            }
            current?.hasGTID = true
        case .systemVariable(let name, let value):
            noteCollision(name, at: role)
            let isCertain = current?.summary.usesSetStatement != true || current?.summary.isSingle == true
            if isCertain, !isTemporary(name) {
                changed(name, to: value, at: role)
            } else if !isCertain || hadMore {
                leader?.untracked.variables.insert(name)
            }
        case .schema(let name):
            let schema = name.isEmpty ? nil : name
            settings.schema = schema
            self[role]?.settings.schema = schema
            // The schema was dropped. The replica's connection cannot leave it, so it needs a new one.
            if name.isEmpty, role == .leader { replica = nil }
        case .state: if current?.summary.effects.contains(.opaque) == true { self[role]?.heldState.insert(.opaque) }
        case .other: break
        }
    }

    /// Notes a reported variable that may stand for another one.
    private mutating func noteCollision(_ name: String, at role: BackendRole) {
        if CollidingVariables.all.contains(name) {
            let earlier = self[role]?.reportedCollidingVariables ?? []
            self[role]?.reportedCollidingVariables = earlier.union([name])
        } else if role == .leader, CollidingVariables.maskingGTID.contains(name) {
            (reads.unpublishedCommit, reads.positionIsUnknown) = (SessionCommitGTID(gtid: nil), true)
        }
    }

    /// Applies the session state changes that a server reported for one of the proxy's internal statements.
    mutating func take(_ changes: [SessionTrackEntry], from role: BackendRole = .leader) {
        self[role]?.untracked.mayHaveMore = false
        for case .systemVariable(let name, let value) in changes where name != "tx_read_only" || !hasReadOnlyLeader {
            if name == "last_gtid" {
                if let gtid = GTID(value) { reads.position.advance(to: gtid) }
            } else {
                changed(name, to: value, at: role)
            }
        }
        hasReportedDialect = false
    }

    /// Whether the proxy, not the client, set `tx_read_only` on the leader (``InFlightClientCommand/isRetry``).
    private var hasReadOnlyLeader: Bool { leader?.settings.isReadOnly == true }

    private mutating func changed(_ name: String, to value: String, at role: BackendRole) {
        let version = settings.changed(name, to: value)
        self[role]?.settings.version = version
        if name == "sql_mode" { (dialect, hasReportedDialect) = (SQLDialect(sqlMode: value), true) }
        if name == "sql_mode", value.contains("ORACLE") { isPinnedToLeader = true }
        if Self.historyDependentVariables.contains(name), !value.uppercased().hasSuffix("OFF") {
            isPinnedToLeader = true
        }
        // The client overwrote autocommit or tx_read_only on the replica, so the proxy must set them again.
        if role == .replica, ProxySessionSettings.replicaVariables.contains(name) {
            replica?.settings.tracking = .nobody
        }
    }

    /// Variables that make results depend on the connection's history: SHOW PROFILES lists its statements,
    /// OPTIMIZER_TRACE explains the last one, and `WHERE id IS NULL` finds the last inserted row.
    private static let historyDependentVariables: Set<String> = ["profiling", "optimizer_trace", "sql_auto_is_null"]

    /// The action for a database's ERR packet; nil to forward it to the client, also if it is malformed.
    mutating func refused(_ payload: ByteBuffer) -> Action? {
        guard let error = try? MySQLErrorPacket(payload), let request = current, let role = request.role else {
            return nil
        }
        if replica?.isInTransaction == true {
            // Report what a single server would: the READ ONLY transaction, not the replica's `read_only`.
            guard error.isReadOnlyError, request.failsAtomically, !request.isAnswered else { return nil }
            return finish(.error(1792, "25006", "Cannot execute statement in a READ ONLY transaction"))
        }
        // The retried read turned out to write. The lost leader may have committed it, so the outcome is unknown.
        if role == .leader, leader?.settings.isReadOnly == true, error.code == 1792 { return .end }
        guard !request.isAnswered else { return nil }
        switch role {
        case .replica:
            // The apparent read writes through a view or function, so retry it on the leader.
            guard error.code == 1290 || error.code == 1792, request.isWhole else { return nil }
            current?.summary.effects.insert(.writes)
            current?.wantsLeader = true
        case .leader:
            guard error.isReadOnlyError else { return nil }
            // The server is being demoted, so the session's transaction or locks are lost.
            if mustFinishAtLeader { return .end }
            guard request.failsAtomically, !retry.hasTimedOut else { return nil }
            // The demoted server rejected the command without effect, so retry it on the next leader.
            retry.isPaused = true
            guard forgetLeader() else { return .end }
        }
        markUnsent()
        return next()
    }

    /// Makes the command ready to be sent again.
    mutating func markUnsent() {
        current?.isSent = false
        current?.role = nil
    }

    // MARK: Completing a command

    private static let keepsFoundRows: [StatementVerb] = [
        .set, .begin, .beginReadOnly, .commit, .rollback, .unlockTables,
    ]

    /// Records a command's effects on the session, after the client has received its whole response.
    mutating func completed(failed: Bool) {
        guard let role = current?.role, let request = current.take() else { return }
        forgetCommand()
        if !failed, request.setsNames, let text = request.text {
            let version = settings.changedNames(String(buffer: text))
            self[role]?.settings.version = version
            self[role]?.settings.namesVersion = version
        }
        // COM_PING changes nothing, and SHOW WARNINGS still refers to the statement before it.
        if request.command == MySQLCommandCode.ping { return }
        if role == .leader {
            updateLeaderState(request, failed: failed)
            recordUntrackedState(request, failed: failed)
        }
        recordCollisions(request, at: role)
        self[role]?.settle(request.summary, failed: failed)
        updateReplicaState(request, failed: failed)
        if let id = request.statement {
            if request.command == MySQLCommandCode.sendLongData {
                statements.byID[id]?.longDataAt = leader?.number
            } else if request.wantsLeader {
                statements.byID[id]?.longDataAt = nil
            }
        }
        guard !failed else { return }
        if request.command == MySQLCommandCode.setOption {
            let isOn = request.packet.getInteger(at: request.packet.readerIndex + 5, as: UInt8.self) == 0
            settings.multiStatements = isOn
            self[role]?.settings.multiStatements = isOn
        }
        if request.command == MySQLCommandCode.resetConnection { reset() }
    }

    private mutating func updateLeaderState(_ request: InFlightClientCommand, failed: Bool) {
        // SET TRANSACTION is pending until a transaction starts; failures, prepares and some reads start none.
        if !failed, request.command != MySQLCommandCode.prepare, request.summary.consumesSetTransaction {
            leader?.heldState.remove(.nextTransaction)
        }
        // A failed statement may have begun or committed a transaction. An error does not say so.
        guard failed else { return }
        if !flags.contains(.autocommit) { leader?.isInTransaction = true }
        if !request.summary.effects.isDisjoint(with: [.writes, .opaque]) { reads.positionIsUnknown = true }
    }

    private mutating func updateReplicaState(_ request: InFlightClientCommand, failed: Bool) {
        let isThere = request.role == .replica
        // SHOW WARNINGS is also about a PREPARE, when that failed or has warned.
        if failed || request.command != MySQLCommandCode.prepare || request.hasPreparedWithWarnings {
            replica?.hasWarnings = isThere
        }
        if !failed, request.command != MySQLCommandCode.prepare, !Self.keepsFoundRows.contains(request.summary.verb) {
            replica?.hasFoundRows = isThere
        }
        if isThere, replica?.isOutdated == true, replica?.isInTransaction == false { replica = nil }
    }

    /// Handles COM_RESET_CONNECTION, which returns the session to its state after the login.
    mutating func reset() {
        if replica?.isInTransaction == true || replica?.step != nil || hasSettingsOnlyOnReplica { replica = nil }
        replica?.willReset(from: settings)
        settings.reset()
        tracking = ClientSessionTrackSettings(isEnabled: tracking.isEnabled)
        leader?.reset()
        (lostEffects, isPinnedToLeader, hasSettingsOnlyOnReplica) = ([], false, false)
        statements.removeAll()
    }
}

extension BackendSessionState {
    /// Records the state that a statement left on the connection, such as locks and temporary tables.
    fileprivate mutating func settle(_ summary: StatementClassification, failed: Bool) {
        if summary.effects.contains(.tracking) { settings.tracking = .client }
        var effects = summary.effects.subtracting([
            .opaque, .writes, .tracking, .unreported, .endsTransaction, .lastInsertID,
        ])
        if failed { effects.subtract([.temporaryTable, .nextTransaction, .leaderOnly, .unreplayable, .tableLocks]) }
        heldState.formUnion(effects)
        if !failed, [.unlockTables, .begin, .beginReadOnly].contains(summary.verb) { heldState.remove(.tableLocks) }
    }
}

extension MySQLErrorPacket {
    /// The server refuses writes because of `read_only`. Other options have the same error.
    fileprivate var isReadOnlyError: Bool { code == 1290 && message.contains("read-only") }
}

/// Keeps the proxy from confirming a write that bypassed the quorum. (I18)
///
/// A server whose binary log has switched itself off still commits, but reports no GTID with the OK. Neither does a
/// write that needs no log entry, so the proxy then asks the server before it passes the OK on.
extension ProxySessionMachine {
    /// Whether the answer in flight may confirm a write that needs a quorum.
    var mayHaveUnloggedWrite: Bool {
        servers.holdsCommits && current?.role == .leader && current?.command != MySQLCommandCode.prepare
            && (current?.summary.effects.contains(.writes) == true || leader?.hasUnloggedWrite == true)
    }

    /// Tracks whether the session has a write without a GTID. Call it for each OK or EOF packet that may confirm a
    /// write, after applying its session state changes.
    mutating func trackUnloggedWrite(_ status: OKOrEOFPacket, _ payload: UnsafeRawBufferPointer) {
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
    mutating func binlogCheck(after status: OKOrEOFPacket) -> SQL? {
        guard leader?.hasUnloggedWrite == true, !status.flags.contains(.inTransaction), let request = current else {
            return nil
        }
        leader?.hasUnloggedWrite = false
        // BINLOG_GTID_POS() fails if the binary log is off. The check leaves ROW_COUNT() at 0 or 1, as the write did.
        let call: SQL = "BINLOG_GTID_POS('wolfscale',0)"
        if status.affectedRows == 0 { return "DO \(call)" }
        let isUnloggedOnPurpose =
            leader?.heldState.contains(.temporaryTable) == true || leader?.untracked.mayHaveTables == true
            || request.summary.mayCreateTemporaryTables && request.isWhole
            || settings.variables["sql_log_bin"]?.value == "OFF"
        if status.affectedRows > 1, isUnloggedOnPurpose { return nil }
        return "SELECT \(call) INTO @wolfscale_binlog"
    }

    /// - Returns: whether the write may be confirmed.
    mutating func binlogChecked(_ answer: InternalQueryResult) -> Bool {
        switch answer {
        case .changes(let changes): take(changes)
        case .error(let error): return error.code != Self.noBinaryLogging && !error.announcesDisconnect
        case .value, .prepared: break
        }
        return true
    }

    private static let noBinaryLogging: UInt16 = 1381
}
