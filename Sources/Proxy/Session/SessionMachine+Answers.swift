import ClusterCore
import MariaDBWire
import NIOCore
import Statements

/// Updates the session's state from the databases' responses.
extension SessionMachine {
    /// Reads the flags of an OK or EOF packet.
    mutating func told(_ status: StatusPacket) {
        guard let place = current?.place else { return }
        if current?.isAhead == true {
            flags.insert(.inTransaction)
            return
        }
        let endsReadOnly = flags.contains(.inReadOnlyTransaction) && !status.flags.contains(.inReadOnlyTransaction)
        if endsReadOnly, place == .leader, current?.summary.verb == .set {
            // SET autocommit = 1 ends a READ ONLY transaction, but MariaDB still refuses writes until the next read. So the next
            // statements stay here, as after SET TRANSACTION READ ONLY.
            leader?.holds.insert(.nextTransaction)
        }
        let isAutocommit = status.flags.contains(.autocommit)
        // The server reports SET @@autocommit only through the status flags.
        if isAutocommit != flags.contains(.autocommit) {
            changed("autocommit", to: isAutocommit ? "1" : "0", at: place)
        }
        let hasChangedDialect = self[place]?.dialect != status.flags.dialect && !hasToldDialect
        if hasChangedDialect, current?.summary.hasOwnSettings == false { dialect = status.flags.dialect }
        self[place]?.dialect = status.flags.dialect
        hasToldDialect = false
        flags = status.flags.subtracting([.sessionStateChanged, .moreResults, .cursorExists])
        self[place]?.isInTransaction = status.flags.contains(.inTransaction)
        if place == .leader { toldByLeader(status) }
    }

    private mutating func toldByLeader(_ status: StatusPacket) {
        if status.lastInsertID != 0 {
            leader?.holds.insert(.lastInsertID)
            lostEffects.remove(.lastInsertID)
        }
        if current?.summary.effects.isSuperset(of: [.tracking, .writes]) == true {
            // The command may have switched the reporting of GTIDs off.
            (unpublishedCommit, positionIsUnknown) = (Commit(gtid: nil), true)
        }
        guard !status.isOK, let summary = current?.summary else { return }
        // An EOF packet carries no session state. After a write that calls no functions, only the GTID changed.
        let hasCommitted = summary.effects.contains(.writes) && !status.flags.contains(.inTransaction)
        if hasCommitted { positionIsUnknown = true }
        if summary.hasOwnSettings, summary.effects.isEmpty { return }
        if status.flags.contains(.sessionStateChanged), !status.flags.contains(.inTransaction) {
            unpublishedCommit = Commit(gtid: nil)
        }
        if status.flags.contains(.sessionStateChanged), !hasCommitted || summary.effects.contains(.opaque) {
            // The next OK packet reports the change. It may be a GTID, as a read can write through a function.
            leader?.untold.mayHaveMore = true
            positionIsUnknown = true
            if summary.effects.contains(.opaque) { leader?.holds.insert(.opaque) }
        }
    }

    /// Applies the session state changes in an OK packet. Returns its payload with only the changes that the client
    /// tracks.
    mutating func rewrite(_ payload: UnsafeRawBufferPointer, _ status: StatusPacket) -> ByteBuffer {
        if let changes = status.changes, let place = current?.place {
            let setsNames = current?.setsNames ?? false
            let hadMore = place == .leader && leader?.untold.mayHaveMore == true
            if hadMore { leader?.untold.mayHaveMore = false }
            SessionChange.read(UnsafeRawBufferPointer(rebasing: payload[changes])) { change, _ in
                if setsNames, case .systemVariable(let name, _) = change, SessionSettings.characterSets.contains(name) {
                    return
                }
                take(change, from: place, hadMore)
            }
        }
        return tracking.filtered(payload, status)
    }

    /// - Parameter hadMore: The reported change may stem from an earlier statement.
    private mutating func take(_ change: SessionChange, from place: Place, _ hadMore: Bool) {
        switch change {
        case .systemVariable("last_gtid", let value):
            if let gtid = GTID(value) {
                position.advance(to: gtid)
                if place == .leader { unpublishedCommit = Commit(gtid: gtid) }
            }
            current?.hasGTID = true
        case .systemVariable(let name, let value):
            let isCertain = current?.summary.hasOwnSettings != true || current?.summary.isSingle == true
            if isCertain, !isTemporary(name) {
                changed(name, to: value, at: place)
            } else if !isCertain || hadMore {
                leader?.untold.variables.insert(name)
            }
        case .schema(let name):
            let schema = name.isEmpty ? nil : name
            settings.schema = schema
            self[place]?.settings.schema = schema
            // The schema was dropped. The replica's connection cannot leave it, so it needs a new one.
            if name.isEmpty, place == .leader { replica = nil }
        case .state: if current?.summary.effects.contains(.opaque) == true { self[place]?.holds.insert(.opaque) }
        case .other: break
        }
    }

    /// Applies the session state changes that the leader reported for one of the proxy's internal statements.
    mutating func take(_ changes: [SessionChange]) {
        leader?.untold.mayHaveMore = false
        for case .systemVariable(let name, let value) in changes where name != "tx_read_only" || !hasReadOnlyLeader {
            if name == "last_gtid" {
                if let gtid = GTID(value) { position.advance(to: gtid) }
            } else {
                changed(name, to: value, at: .leader)
            }
        }
        hasToldDialect = false
    }

    /// Whether the proxy, not the client, set `tx_read_only` on the leader (``ClientCommand/isRepeated``).
    private var hasReadOnlyLeader: Bool { leader?.settings.isReadOnly == true }

    private mutating func changed(_ name: String, to value: String, at place: Place) {
        let version = settings.changed(name, to: value)
        self[place]?.settings.version = version
        if name == "sql_mode" { (dialect, hasToldDialect) = (SQLDialect(sqlMode: value), true) }
        if name == "sql_mode", value.contains("ORACLE") { isTiedToLeader = true }
        if Self.aboutEarlierStatements.contains(name), !value.uppercased().hasSuffix("OFF") { isTiedToLeader = true }
        // The client overwrote autocommit or tx_read_only on the replica, so the proxy must set them again.
        if place == .replica, SessionSettings.replicaVariables.contains(name) { replica?.settings.tracking = .nobody }
    }

    /// Variables that make results depend on the connection's history: SHOW PROFILES lists its statements,
    /// OPTIMIZER_TRACE explains the last one, and `WHERE id IS NULL` finds the last inserted row.
    private static let aboutEarlierStatements: Set<String> = ["profiling", "optimizer_trace", "sql_auto_is_null"]

    /// Handles an ERR packet from a database. Returns nil to forward it to the client, also if it is malformed;
    /// otherwise the next action.
    mutating func refused(_ payload: ByteBuffer) -> Action? {
        guard let error = try? ServerError(payload), let request = current, let place = request.place else {
            return nil
        }
        if replica?.isInTransaction == true {
            // Report what a single server would: the READ ONLY transaction, not the replica's `read_only`.
            guard error.isOfReadOnlyServer, request.isRefusedWholly, !request.isAnswered else { return nil }
            return finish(.error(1792, "25006", "Cannot execute statement in a READ ONLY transaction"))
        }
        // The retried read turned out to write. The lost leader may have committed it, so the outcome is unknown.
        if place == .leader, leader?.settings.isReadOnly == true, error.code == 1792 { return .end }
        guard !request.isAnswered else { return nil }
        switch place {
        case .replica:
            // The apparent read writes through a view or function, so retry it on the leader.
            guard error.code == 1290 || error.code == 1792, request.isWhole else { return nil }
            current?.summary.effects.insert(.writes)
            current?.wantsLeader = true
        case .leader:
            guard error.isOfReadOnlyServer else { return nil }
            // The server is being demoted, so the session's transaction or locks are lost.
            if mustFinishAtLeader { return .end }
            guard request.isRefusedWholly, !isWaitOver else { return nil }
            // The demoted server rejected the command without effect, so retry it on the next leader.
            isPaused = true
            guard forgetLeader() else { return .end }
        }
        takeBack()
        return next()
    }

    /// Makes the command ready to be sent again.
    mutating func takeBack() {
        current?.isSent = false
        current?.place = nil
    }

    // MARK: Completing a command

    /// The statement kinds that do not change FOUND_ROWS().
    private static let keepsFoundRows: [StatementVerb] = [
        .set, .begin, .beginReadOnly, .commit, .rollback, .unlockTables,
    ]

    /// Records a command's effects on the session, after the client has received its whole response.
    mutating func completed(failed: Bool) {
        guard let place = current?.place, let request = current.take() else { return }
        forgetCommand()
        if !failed, request.setsNames, let text = request.text {
            let version = settings.changedNames(String(buffer: text))
            self[place]?.settings.version = version
            self[place]?.settings.namesVersion = version
        }
        // COM_PING changes nothing, and SHOW WARNINGS still refers to the statement before it.
        if request.command == Command.ping { return }
        if place == .leader {
            settleLeader(request, failed: failed)
            noteUntold(request, failed: failed)
        }
        self[place]?.settle(request.summary, failed: failed)
        settleReplica(request, failed: failed)
        if let id = request.statement {
            if request.command == Command.sendLongData {
                statements[id]?.longDataAt = leader?.number
            } else if request.wantsLeader {
                statements[id]?.longDataAt = nil
            }
        }
        guard !failed else { return }
        if request.command == Command.setOption {
            let isOn = request.packet.getInteger(at: request.packet.readerIndex + 5, as: UInt8.self) == 0
            settings.multiStatements = isOn
            self[place]?.settings.multiStatements = isOn
        }
        if request.command == Command.resetConnection { reset() }
    }

    private mutating func settleLeader(_ request: ClientCommand, failed: Bool) {
        // SET TRANSACTION stays pending until a transaction starts. Failed statements, prepares and some reads start
        // none.
        if !failed, request.command != Command.prepare, request.summary.endsWaitForTransaction {
            leader?.holds.remove(.nextTransaction)
        }
        // A failed statement may have begun or committed a transaction. An error does not say so.
        guard failed else { return }
        if !flags.contains(.autocommit) { leader?.isInTransaction = true }
        if !request.summary.effects.isDisjoint(with: [.writes, .opaque]) { positionIsUnknown = true }
    }

    private mutating func settleReplica(_ request: ClientCommand, failed: Bool) {
        let isThere = request.place == .replica
        // SHOW WARNINGS is also about a PREPARE, when that failed or has warned.
        if failed || request.command != Command.prepare || request.hasPreparedWithWarnings {
            replica?.hasWarnings = isThere
        }
        if !failed, request.command != Command.prepare, !Self.keepsFoundRows.contains(request.summary.verb) {
            replica?.hasFoundRows = isThere
        }
        if isThere, replica?.isOutdated == true, replica?.isInTransaction == false { replica = nil }
    }

    /// Handles COM_RESET_CONNECTION, which returns the session to its state after the login.
    mutating func reset() {
        if replica?.isInTransaction == true || replica?.step != nil { replica = nil }
        replica?.willReset(from: settings)
        settings.reset()
        tracking = ClientTracking(isEnabled: tracking.isEnabled)
        leader?.reset()
        (lostEffects, isTiedToLeader, statements, statementBytes) = ([], false, [:], 0)
    }
}

extension ConnectionRecord {
    /// Records the state that a statement left on the connection, such as locks and temporary tables.
    fileprivate mutating func settle(_ summary: StatementSummary, failed: Bool) {
        if summary.effects.contains(.tracking) { settings.tracking = .client }
        var effects = summary.effects.subtracting([
            .opaque, .writes, .tracking, .unreported, .endsTransaction, .lastInsertID,
        ])
        if failed { effects.subtract([.temporaryTable, .nextTransaction, .leaderOnly, .untold, .tableLocks]) }
        holds.formUnion(effects)
        if !failed, [.unlockTables, .begin, .beginReadOnly].contains(summary.verb) { holds.remove(.tableLocks) }
    }
}

extension ServerError {
    /// The server refuses writes because of `read_only`. Other options have the same error.
    fileprivate var isOfReadOnlyServer: Bool { code == 1290 && message.contains("read-only") }
}
