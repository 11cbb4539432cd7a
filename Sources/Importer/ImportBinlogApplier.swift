import ClusterCore
import DataTransfer
import MariaDBClient
import Platform

/// Applies the source's transactions on the leader, as an ordinary client.
///
/// The position is stored in the same transaction as the rows, so it stays correct after any crash or failover.
struct ImportBinlogApplier {
    private let session: SQLSession
    private let administrator: SQLSession
    private let scope: ImportDatabaseFilter
    private let progress: ImportProgress
    /// The source's GTID position that is committed in the cluster.
    private(set) var position: GTIDPosition
    private(set) var transactions = 0

    /// The source position including the open transaction, which may batch several of the source's.
    private var applied: GTIDPosition
    private var pending = 0
    private var pendingBytes = 0
    private var group: (gtid: GTID, isDefinition: Bool)?
    private var isOpen = false
    private var database = ""
    /// A DDL statement that an earlier attempt may already have executed.
    private let unfinished: GTID?
    /// The source's position when the initial copy ended. The copy may already reflect DDL statements up to it.
    private let copyEnd: GTIDPosition

    private let commitsSingly: Bool
    private static let pendingMax = 500
    private static let pendingBytesMax = 4 << 20

    /// - Parameter commitsSingly: Commits the first transactions one by one, so that a failing one does not roll back those
    ///   before it.
    init(
        _ session: SQLSession, _ administrator: SQLSession, _ scope: ImportDatabaseFilter,
        from state: ImportStateTable.State,
        _ progress: ImportProgress, commitsSingly: Bool
    ) {
        self.session = session
        self.administrator = administrator
        self.scope = scope
        position = state.position
        applied = state.position
        unfinished = state.unfinished
        copyEnd = state.copyEnd
        self.progress = progress
        self.commitsSingly = commitsSingly
    }

    /// Whether the batch has reached its size limit and must be flushed.
    var isFull: Bool {
        pending >= (commitsSingly && transactions < 1_000 ? 1 : Self.pendingMax) || pendingBytes >= Self.pendingBytesMax
    }
    /// Whether all received transactions are committed, and none is partly applied.
    var isClean: Bool { pending == 0 && group == nil }

    mutating func apply(_ step: BinlogTextParser.Step) throws(DataTransferError) {
        switch step {
        case .begin(let gtid, let isDefinition):
            // A DDL statement commits implicitly, so flush the open batch first.
            if isDefinition {
                try flush()
                try run { session throws(SQLError) in try ImportStateTable.update(unfinished: gtid, session) }
            }
            group = (gtid, isDefinition)
        case .setting(let text):
            guard !text.starts(with: "XA ".utf8) else {
                throw DataTransferError(
                    "\(name) is a distributed one (XA), and an import cannot take it over. Run `wolfscale import abort`, and begin "
                        + "again while no client uses XA")
            }
            try run { session throws(SQLError) in _ = try session.query(unchecked: text) }
        case .use(let name, let statement):
            database = name
            guard scope.includes(name) else { return try leaveDatabase() }
            do throws(SQLError) { try session.query(unchecked: statement) } catch {
                guard error.errno == Self.unknownDatabase else { throw importError(error) }
                try leaveDatabase()
            }
        case .rows(let text, let databases):
            let wanted = databases.filter { scope.includes($0.description) }
            guard databases.isEmpty || !wanted.isEmpty else { return }
            guard wanted.count == databases.count else {
                throw DataTransferError(
                    "\(name) changes rows in databases that are imported and in others (\(databases.sorted().map(\.description).joined(separator: ", "))) "
                        + "at once. Import them together")
            }
            try write(text)
        case .statement(let text):
            switch scope.classify(text, in: database) {
            case .skip: return
            case .account: try changeAccount(text)
            case .run where group?.isDefinition == true: try executeDDL(text)
            case .run: try write(text)
            }
        case .end:
            guard let done = group else { return }
            applied.advance(to: done.gtid)
            pending += 1
            group = nil
            if done.isDefinition { try flush() }
        case .undone:
            guard let done = group else { return }
            guard pending == 0 else { throw DataTransferError("\(name) was undone at the source; taking it alone") }
            try run { session throws(SQLError) in _ = try session.query("ROLLBACK") }
            (isOpen, group) = (false, nil)
            applied.advance(to: done.gtid)
            pending += 1
        }
    }

    /// Commits the batch, unless a source transaction is only partly applied.
    mutating func flush() throws(DataTransferError) {
        guard pending > 0, group == nil else { return }
        try begin()
        let applied = applied
        try run { session throws(SQLError) in
            try ImportStateTable.update(position: applied, session)
            try session.query("COMMIT")
        }
        isOpen = false
        position = applied
        transactions += pending
        (pending, pendingBytes) = (0, 0)
    }

    /// Leaves the default database, so that unqualified names cannot match the tables of the previous one.
    private func leaveDatabase() throws(DataTransferError) {
        try run { session throws(SQLError) in _ = try session.query("USE information_schema") }
    }

    private mutating func write(_ text: [UInt8]) throws(DataTransferError) {
        try begin()
        try run { session throws(SQLError) in _ = try session.query(unchecked: text) }
        pendingBytes += text.count
    }

    private mutating func begin() throws(DataTransferError) {
        guard !isOpen else { return }
        try run { session throws(SQLError) in _ = try session.query("START TRANSACTION") }
        isOpen = true
    }

    /// Executes a DDL statement. The rows that follow a `CREATE TABLE … SELECT` are committed later, with the position.
    private mutating func executeDDL(_ text: [UInt8]) throws(DataTransferError) {
        do throws(SQLError) {
            try ImportStateTable.requireLeader(session)
            try session.query(unchecked: text)
        } catch {
            let mayBeDone = group?.gtid == unfinished || group.map { copyEnd.covers($0.gtid) } ?? false
            guard mayBeDone, Self.alreadyDone.contains(error.errno) else { throw importError(error) }
        }
        isOpen = false
    }

    /// Executes an account statement. A refusal is only reported: the cluster may lack the account or its plugin.
    private mutating func changeAccount(_ text: [UInt8]) throws(DataTransferError) {
        do throws(SQLError) {
            try ImportStateTable.requireLeader(administrator)
            try administrator.query(unchecked: text)
        } catch {
            guard error.kind == .server, error.errno != 1290 else { throw importError(error) }
            // Report only the verb, because the statement may hold a password.
            let verb = String(decoding: text.prefix { $0 != UInt8(ascii: " ") }, as: UTF8.self).uppercased()
            progress.note(
                """
                not taken over: a change of an account (\(verb)): \(error.redactedMessage). Repeat it in the cluster \
                by hand
                """)
        }
    }

    private static let unknownDatabase: UInt32 = 1049
    /// The error numbers for creating an object that exists, or dropping one that does not.
    private static let alreadyDone: Set<UInt32> = [
        1007, 1008, 1050, 1051, 1060, 1061, 1091, 1304, 1305, 1359, 1360, 1396, 1826, 4091, 4092,
    ]

    private var name: String { "the source's transaction \(group.map { "\($0.gtid)" } ?? "after \(applied)")" }

    private func run(_ body: (SQLSession) throws(SQLError) -> Void) throws(DataTransferError) {
        do throws(SQLError) { try body(session) } catch { throw importError(error) }
    }

    private func importError(_ error: SQLError) -> DataTransferError {
        switch error.errno {
        case 1290: DataTransferError("the leader takes no writes now")
        case 1062, 1032, 1146, 1054:
            DataTransferError(
                "\(name) does not fit the data in the cluster: \(error.redactedMessage). Has somebody written to the imported databases? "
                    + "Undo that, or run `wolfscale import abort` and begin again. Clients of the source that use temporary tables need "
                    + "binlog_format = ROW")
        default: DataTransferError("\(name) failed: \(error)")
        }
    }
}
