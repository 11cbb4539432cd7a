import ClusterCore
import DataTransfer
import Foundation
import MariaDBClient
import Synchronization

/// Writes another site's data into a Galera cluster, through one of its nodes; the others get it from that one.
///
/// Rows are written by several sessions at once. Everything else is done in order, after the rows before it.
final class SiteCopyWriter: Sendable {
    struct Progress {
        /// The offset in the stream at which the copy resumes after an outage.
        var receivedBytes: UInt64 = 0
        var writtenBytes: UInt64 = 0
        var header: SiteCopyHeader?
        var isComplete = false
        /// Messages about objects that could not be copied.
        var leftOut: [String] = []
        fileprivate var filter: ServiceAccountFilter = ServiceAccountFilter()
        /// The accounts that keep this site's passwords and privileges.
        var serviceAccounts: [String] { filter.kept.map(\.description).sorted() }
    }

    private let nodes: WsrepOffSQLWriter
    private let administrator: SQLSession
    private let ownUser: String
    private let configuredAccounts: [String]?
    private let rows: ParallelRowWriter
    private let state = Mutex(Progress())
    /// The objects that are tried again at the end. A view of another view needs the privileges of its definer.
    private let postponed: Mutex<[NonTableSchemaObject]> = Mutex([])
    /// The object names of the databases whose directories could not be removed.
    private let emptiedDatabases: Mutex<Set<ExactText>> = Mutex([])
    /// The source's accounts; nil if it sends them as statements only.
    private var grantTables: GrantTables? { progress.header?.grantTables }

    /// The session settings that are restored before each object is created. The source may hold definitions that this
    /// server's `sql_mode` rejects.
    private static let objectSettings: SQL =
        "SET NAMES utf8mb4, SESSION sql_mode = 'NO_ENGINE_SUBSTITUTION,ALLOW_INVALID_DATES', time_zone = DEFAULT"

    /// - Parameters:
    ///   - node: Where the rows are written, as the agent's account.
    ///   - logins: All nodes of the cluster, for what Galera does not replicate.
    ///   - serviceAccounts: The value of `galera.service_accounts`; nil for a scratch server, which keeps none.
    init(to node: SQLConfiguration, of logins: [SQLConfiguration], serviceAccounts: [String]?) throws {
        configuredAccounts = serviceAccounts
        let nodes = WsrepOffSQLWriter(logins)
        self.nodes = nodes
        ownUser = node.user
        var login = node
        login.initStatements += [
            DataCopySessionSettings.statement,
            "SET SESSION foreign_key_checks = 0, lock_wait_timeout = 60 /*M!101000 , explicit_defaults_for_timestamp = 1 */",
        ]
        administrator = try SQLSession(login)
        rows = try ParallelRowWriter(node) { try nodes.write(rows: $0) }
    }

    var progress: Progress { state.withLock { $0 } }

    /// Writes the frames from one connection. Returns when the copy is complete, or the connection has ended.
    func receive(from source: some BlockingByteReader) throws {
        while !progress.isComplete,
            let (frame, bytes) = try SiteCopyFrame.read(from: EOFOnDisconnectSource(source: source))
        {
            try write(frame)
            state.withLock { $0.receivedBytes += UInt64(bytes) }
        }
    }

    /// Applies one frame. Blocks while the cluster is slower than the link.
    func write(_ frame: SiteCopyFrame) throws {
        switch frame {
        case .beginning(let header):
            try begin(header)
            // The old databases are dropped only once the other site has started to send.
            for name in try administrator.applicationDatabases() { try dropDatabase(name) }
        case .rows(let statement): try rows.write(statement)
        case .localRows(let statement):
            try rows.finish()
            try nodes.write(rows: statement)
        case .objects(let objects):
            try rows.finish()
            try create(objects.filter { $0.user == nil })
            try createAccounts(objects.filter { $0.user != nil && $0.user != ownUser }.filter(progress.filter.allows))
        case .end(let more):
            try rows.finish()
            try writeGrantTables()
            if configuredAccounts != nil { try ServiceAccountFilter.finish(administrator) }
            let refused = try execute(postponed.withLock { $0 })
            // Create the marker table, which a verification against a third site may already be writing to.
            try administrator.query(MarkerTransactionTable.definition)
            state.withLock { $0.leftOut += refused.map(\.description) + more }
        case .failed(let reason): throw DataTransferError(reason)
        }
        state.withLock { state in
            switch frame {
            case .rows(let statement), .localRows(let statement): state.writtenBytes += UInt64(statement.count)
            case .end: state.isComplete = true
            case .beginning, .objects, .failed: break
            }
        }
    }

    /// Prepares for the frames after a copy's first one, and drops nothing.
    func begin(_ header: SiteCopyHeader) throws {
        if configuredAccounts != nil {
            let filter: ServiceAccountFilter = try .begin(
                keeping: findServiceAccounts(), from: header.grantTables, administrator)
            state.withLock { $0.filter = filter }
        }
        state.withLock { $0.header = header }
    }

    /// Waits until all rows so far are committed.
    func finishRows() throws { try rows.finish() }

    /// Aborts all writes. May be called from any thread.
    func close() {
        rows.close()
        nodes.close()
        administrator.interrupt()
    }

    // MARK: Definitions

    private func create(_ objects: [NonTableSchemaObject]) throws {
        let failures = try execute(objects.map(reusingDirectory))
        // A rejected table or database fails the copy, because its rows would be lost.
        if let first = failures.first(where: { ["table", "database"].contains($0.name.cut(at: " ")?.before) }) {
            throw DataTransferError("this cluster does not accept \(first)")
        }
        let refused = Set(failures.map(\.name.exact))
        postponed.withLock { $0 += objects.filter { refused.contains($0.name.exact) } }
    }

    /// A power cut during DDL can leave a stray file. The server then empties the database, but keeps its directory.
    private func dropDatabase(_ name: String) throws(SQLError) {
        do { try administrator.query("DROP DATABASE IF EXISTS \(identifier: name)") } catch {
            guard error.errno == Self.directoryNotEmpty else { throw error }
            emptiedDatabases.withLock { _ = $0.insert("database \(name)".exact) }
        }
    }

    private func reusingDirectory(_ object: NonTableSchemaObject) -> NonTableSchemaObject {
        guard emptiedDatabases.withLock({ $0.contains(object.name.exact) }) else { return object }
        return NonTableSchemaObject(name: object.name, statement: "ALTER" + object.statement.dropFirst("CREATE".count))
    }

    private static let directoryNotEmpty: UInt32 = 1010

    private struct Refusal: CustomStringConvertible {
        var name: String
        var reason: String
        var description: String { "\(name): \(reason)" }
    }

    /// - Returns: the objects that the server refused, each with the reason.
    private func execute(_ objects: [NonTableSchemaObject]) throws(SQLError) -> [Refusal] {
        var failures: [Refusal] = []
        let prepared = objects.map { object in
            var object = object
            object.settings.insert(Self.objectSettings, at: 0)
            return object
        }
        try administrator.create(prepared) { failures.append(Refusal(name: $0, reason: $1.message)) }
        return failures
    }

    // MARK: Accounts

    /// Asks each node, because installers create some accounts without replicating them.
    func findServiceAccounts() throws -> [String] {
        guard let configuredAccounts else { return [] }
        var found: [String] = []
        try nodes.forEach { found += try ServiceAccounts.find($0, configured: configuredAccounts) }
        return found.filter { GaleraAccountName($0).user != ownUser }
    }

    /// Statements also reach a node that is offline now and rejoins by IST. ``writeGrantTables()`` adds what they cannot express.
    ///
    /// Galera replicates such a statement before it checks roles and passwords, and the other nodes skip these checks. A statement
    /// that fails them would succeed there, and the nodes' GTIDs would differ.
    private func createAccounts(_ objects: [NonTableSchemaObject]) throws {
        guard !objects.isEmpty else { return }
        if grantTables != nil, try validatesPasswords() { return }
        if objects.contains(where: { $0.statement.hasPrefix("GRANT") }) {
            try nodes.forEach { try GrantTables.administerAllRoles($0) }
        }
        let failures = try execute(objects)
        if grantTables == nil { state.withLock { $0.leftOut += failures.map(\.description) } }
    }

    /// Whether strict password validation is active, under which the server refuses `CREATE USER` with a password hash.
    private func validatesPasswords() throws(SQLError) -> Bool {
        try administrator.query(
            """
            SELECT @@strict_password_validation AND COUNT(*) > 0 FROM information_schema.PLUGINS \
            WHERE PLUGIN_TYPE = 'PASSWORD VALIDATION' AND PLUGIN_STATUS = 'ACTIVE'
            """
        ).scalar == "1"
    }

    private func writeGrantTables() throws {
        guard let grantTables else { return }
        try administrator.query(Self.objectSettings)
        let own = try GrantTables(readFrom: administrator, except: ownUser)
        try AccountsKeptOnReload.record(own.objects.subtracting(grantTables.objects), administrator)
        let written: GrantTables = progress.filter.apply(to: grantTables)
        try nodes.forEach { try written.write(to: $0, except: ownUser, keeping: progress.serviceAccounts) }
    }
}

/// Reports a lost connection as the end of the stream, so that the copy resumes instead of failing.
struct EOFOnDisconnectSource<Source: BlockingByteReader>: BlockingByteReader {
    let source: Source

    func read(exactly count: Int) throws -> [UInt8] {
        do { return try source.read(exactly: count) } catch is DataTransferError { return [] }
    }
}

/// Writes what Galera does not replicate to each node of the cluster separately, outside the binary logs.
private final class WsrepOffSQLWriter: Sendable {
    private let logins: [SQLConfiguration]
    private let state = Mutex((rowSessions: [BulkInsertSession](), isClosed: false))
    /// Held while the row sessions are in use.
    private let writing = NSLock()

    init(_ nodes: [SQLConfiguration]) {
        logins = nodes.map { node in
            var login = node
            login.initStatements += [
                DataCopySessionSettings.statement,
                // The node must have applied the DDL statements that were executed at another node.
                "SET SESSION wsrep_sync_wait = 1", "SELECT 1 FROM mysql.global_priv LIMIT 1",
                "SET SESSION wsrep_on = OFF, sql_log_bin = 0",
            ]
            return login
        }
    }

    /// Executes an INSERT of ``TableRowDumper``. All tables must exist before the first call.
    func write(rows statement: [UInt8]) throws {
        writing.lock()
        defer { writing.unlock() }
        if state.withLock({ $0.rowSessions.isEmpty }) {
            let sessions = try logins.map { try BulkInsertSession($0) }
            state.withLock { $0.rowSessions = sessions }
        }
        let (sessions, isClosed) = state.withLock { ($0.rowSessions, $0.isClosed) }
        if isClosed { throw CancellationError() }
        for session in sessions { try session.write(statement) }
    }

    /// Calls `body` with a new session at each node.
    func forEach(_ body: (SQLSession) throws -> Void) throws {
        for login in logins {
            if state.withLock({ $0.isClosed }) { throw CancellationError() }
            let session = try SQLSession(login)
            defer { session.close() }
            try body(session)
        }
    }

    /// Aborts the writes on all nodes. May be called from any thread.
    func close() {
        state.withLock { state in
            state.isClosed = true
            for session in state.rowSessions { session.interrupt() }
        }
    }
}

/// The accounts, roles and servers that the last copy found at this site only, and kept. `wolfscale verify` accepts that the other
/// site lacks them.
enum AccountsKeptOnReload {
    private static let table: BookkeepingTable = .ofAccounts("mysql.wolfscale_kept_accounts")

    /// The preserved accounts' names, as in ``GrantTables/objects``. Empty if the site was never reloaded.
    static func read(_ session: SQLSession) throws(SQLError) -> [String] {
        try table.values(of: "name", session)
    }

    /// Replaces the list of preserved accounts on all nodes of the cluster.
    static func record(_ names: Set<ExactText>, _ session: SQLSession) throws(SQLError) {
        try table.create(session)
        // A name that stays is never missing, because a resynchronisation that resumes would drop its account.
        for name in try read(session) where !names.contains(name.exact) {
            try session.execute("DELETE FROM \(table.name) WHERE name = ?", [.string(name)])
        }
        for name in names.sorted() {
            try session.execute("REPLACE INTO \(table.name) VALUES (?)", [.string(name.description)])
        }
    }
}
