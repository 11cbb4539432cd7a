import ClusterCore
import DataTransfer
import Foundation
import MariaDBClient
import Reconciler
import Synchronization

/// Writes another site's data into a Galera cluster, through one of its nodes; the others get it from that one.
///
/// A ``TableLoader`` writes the tables. Everything else is done in order, after the rows before it.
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
    private let tables: TableLoader
    private let state = Mutex(Progress())
    /// The objects that are tried again at the end. A view of another view needs the privileges of its definer.
    private let postponed: Mutex<[NonTableSchemaObject]> = Mutex([])
    /// The tables and sequences that this copy has created.
    private let created: Mutex<[TableName]> = Mutex([])
    /// The source's accounts; nil if it sends them as statements only.
    private var grantTables: GrantTables? { progress.header?.grantTables }

    /// The session settings that are restored before each object is created.
    private static let objectSettings: SQL = DataCopySessionSettings.definitions

    /// - Parameters:
    ///   - node: Where the rows are written, as the agent's account.
    ///   - logins: All nodes of the cluster, for what Galera does not replicate.
    ///   - serviceAccounts: The value of `galera.service_accounts`; nil to keep none, as for a scratch server.
    ///   - didLoad: Called for each large table that is complete.
    init(
        to node: SQLConfiguration, of logins: [SQLConfiguration], serviceAccounts: [String]?,
        didLoad: TableLoader.CompletionHandler? = nil
    ) throws {
        configuredAccounts = serviceAccounts
        let nodes = WsrepOffSQLWriter(logins)
        self.nodes = nodes
        ownUser = node.user
        var login = node
        login.initStatements += [DataCopySessionSettings.statement, Self.objectSettings]
        administrator = try SQLSession(login)
        let waitForNodes: @Sendable () throws -> Void = { try nodes.waitUntilApplied() }
        tables = try TableLoader(
            node, writeOversizedRow: { try nodes.write(rows: $0) }, waitForNodes: nodes.count > 1 ? waitForNodes : nil,
            didLoad: didLoad)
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
        case .rows(let statement): try tables.write(statement)
        case .localRows(let statement):
            try tables.finish()
            try nodes.write(rows: statement)
        case .objects(let objects):
            try tables.finish()
            try create(objects.filter { $0.user == nil })
            try createAccounts(objects.filter { $0.user != nil && $0.user != ownUser }.filter(progress.filter.allows))
            try nodes.waitUntilApplied()
        case .end(let more):
            try tables.finish()
            try requireEqualNodes()
            try writeGrantTables()
            if configuredAccounts != nil { try ServiceAccountFilter.finish(administrator) }
            let refused: [Refusal] = try createPostponed()
            // Create the marker table, which a verification against a third site may already be writing to.
            try administrator.query(MarkerTransactionTable.definition)
            state.withLock { $0.leftOut += refused.map(\.description) + tables.notes + more }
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
        // Events name their time zones.
        if let zones = header.timeZones { try nodes.forEach { try zones.write(to: $0) } }
        state.withLock { $0.header = header }
    }

    /// Waits until all rows so far are committed and indexed.
    func finishRows() throws { try tables.finish() }

    /// Aborts all writes. May be called from any thread.
    func close() {
        tables.close()
        nodes.close()
        administrator.interrupt()
    }

    // MARK: Definitions

    private func create(_ objects: [NonTableSchemaObject]) throws {
        // A database that exists is from an interrupted copy, or its directory could not be removed.
        let existing: Set<ExactText> = Set(try administrator.applicationDatabases().map { "database \($0)" })
        let databases: [NonTableSchemaObject] = objects.filter { $0.kind == "database" }.map { database in
            guard existing.contains(database.name.exact), let rest = database.statement.after(prefix: "CREATE") else {
                return database
            }
            return NonTableSchemaObject(name: database.name, statement: "ALTER" + rest)
        }
        if let first = try execute(databases).first {
            throw DataTransferError("this site's Galera cluster does not accept \(first)")
        }
        let creations: [NonTableSchemaObject] = objects.filter { $0.kind == "table" }
        try tables.create(creations)
        created.withLock { $0 += creations.compactMap(\.qualifiedName) }
        let programs: [NonTableSchemaObject] = try objects.filter { !["database", "table"].contains($0.kind) }
            .map(keepingIfExpired)
        let refused: Set<ExactText> = Set(try execute(programs).map(\.name.exact))
        postponed.withLock { $0 += programs.filter { refused.contains($0.name.exact) } }
    }

    /// The server drops a new event whose time has passed, but a later statement in the log may name it. So an event that
    /// can expire is created as of an earlier time. It is disabled, and does not run.
    private func keepingIfExpired(_ object: NonTableSchemaObject) throws(SQLError) -> NonTableSchemaObject {
        guard object.kind == "event", object.statement.contains(/\ (SCHEDULE AT|ENDS) '/),
            try administrator.query("SELECT @@secure_timestamp <> 'YES'").scalar == "1"
        else { return object }
        var event: NonTableSchemaObject = object
        event.statement = "SET STATEMENT timestamp = 86400 FOR " + event.statement
        return event
    }

    /// A view that is invalid at the source cannot be created. A placeholder takes its name, so that a later statement can
    /// correct or drop it. Reading the placeholder fails, as reading the view does.
    private func createPostponed() throws(SQLError) -> [Refusal] {
        let objects: [NonTableSchemaObject] = postponed.withLock { $0 }
        var refusals: [Refusal] = try execute(objects)
        let missing: SQL = "mysql.wolfscale_invalid_view"
        for (index, refusal) in refusals.enumerated() {
            guard
                let view = objects.first(where: { $0.kind == "view" && $0.name.exact == refusal.name.exact })?
                    .qualifiedName
            else { continue }
            try administrator.between(
                "CREATE OR REPLACE TABLE \(missing) (id INT PRIMARY KEY)", and: "DROP TABLE \(missing)"
            ) {
                () throws(SQLError) in
                try administrator.query("CREATE OR REPLACE VIEW \(view.quoted) AS SELECT id FROM \(missing)")
            }
            refusals[index].reason += "; a placeholder keeps its name"
        }
        return refusals
    }

    /// Each node has run the DDL statements itself, and may have got another result, or left the cluster over an error.
    private func requireEqualNodes() throws {
        guard nodes.count > 1 else { return }
        let names: Set<TableName> = Set(created.withLock { $0 })
        var first: [TableName: ExactText]?
        try nodes.forEach { node in
            var definitions: [TableName: ExactText] = [:]
            for table in try TableCatalogEntry.all(node) where names.contains(table.tableName) {
                definitions[table.tableName] = SiteDefinitions.comparable(try SiteDefinitions.creation(of: table, node))
            }
            first = first ?? definitions
            guard let table = names.first(where: { definitions[$0] != first?[$0] }) else { return }
            throw DataTransferError(
                "\(node.configuration.address) has created the table \(table) differently than the other nodes; compare "
                    + "SHOW CREATE TABLE and their settings")
        }
    }

    /// A power cut during DDL can leave a stray file. The server then empties the database, but keeps its directory.
    private func dropDatabase(_ name: String) throws(SQLError) {
        try administrator.attempt("DROP DATABASE IF EXISTS \(identifier: name)", tolerating: Self.directoryNotEmpty)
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
        try administrator.create(prepared) { failures.append(Refusal(name: $0, reason: $1.redactedMessage)) }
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
        try grantTables.dropEndedRestoreAccounts(administrator)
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
