import ClusterCore
import DataTransfer
import Foundation
import MariaDBClient

/// Reads all that a Galera node holds, as of one transaction, without locks.
struct SiteCopyReader {
    private var login: SQLConfiguration

    init(_ login: SQLConfiguration) {
        self.login = login
        self.login.connectTimeout = .seconds(5)
        self.login.initStatements.append(DataCopySessionSettings.statement)
    }

    private static let attemptsMax = 10
    /// The rows of these engines belong to other tables or servers. Inserting them would duplicate them there.
    private static let enginesWithoutRows: Set = ["MRG_MyISAM", "FEDERATED", "SPIDER"]

    private struct Definitions: Equatable {
        var databases: [NonTableSchemaObject]
        var tables: [TableCatalogEntry]
        var creations: [NonTableSchemaObject]
        var programs: [NonTableSchemaObject]
        var events: [NonTableSchemaObject]
        var accounts: [NonTableSchemaObject]
        var grantTables: GrantTables
        /// The objects that could not be read, each with the error.
        var notes: [String]

        /// The CREATE TABLE statements without their AUTO_INCREMENT counters, which change constantly.
        private var stableCreations: [String] {
            creations.map { $0.statement.replacing(/\ AUTO_INCREMENT=[0-9]+/, with: "") }
        }

        static func == (a: Self, b: Self) -> Bool {
            a.databases == b.databases && a.tables.map(\.identity) == b.tables.map(\.identity)
                && a.stableCreations == b.stableCreations
                && a.programs == b.programs && a.events == b.events && a.accounts == b.accounts
                && a.grantTables == b.grantTables
        }
    }

    /// Reads the whole site, and passes each frame to `send`, which may block.
    func run(_ send: (SiteCopyFrame) throws -> Void) throws {
        let session = try SQLSession(login)
        defer { session.close() }
        try Self.requirePrivileges(session)
        let (snapshot, position, definitions) = try begin(session)
        defer { snapshot.close() }
        let bytes = definitions.tables.reduce(0) { $0 + $1.bytes }
        let beginning = SiteCopyHeader(
            position: GTIDState(position.gtids), bytes: bytes, grantTables: definitions.grantTables)
        try send(.beginning(beginning))
        // Accounts come first, because later objects name them as definers.
        try send(.objects(definitions.accounts.filter { $0.statement.hasPrefix("CREATE") }))
        try send(.objects(definitions.databases))
        try send(.objects(definitions.creations))
        for table in definitions.tables
        where !Self.enginesWithoutRows.contains(table.engine) && !table.isView && !table.isSequence {
            try TableRowDumper.read(table, snapshot, into: table.quoted) {
                try send(table.engine == "InnoDB" ? .rows($0) : .localRows($0))
            }
        }
        let sequences = try definitions.tables.filter(\.isSequence).map { table throws(SQLError) in
            let next = try session.query("SELECT next_not_cached_value FROM \(table.quoted)").scalar ?? "1"
            return NonTableSchemaObject(
                name: "sequence \(table.schema).\(table.name)", statement: "DO SETVAL(\(table.quoted), \(next), 0)")
        }
        try send(.objects(sequences + definitions.programs + definitions.events))
        try send(.objects(definitions.accounts.filter { !$0.statement.hasPrefix("CREATE") }))
        try send(.end(notes: definitions.notes))
    }

    /// Requires ALL PRIVILEGES. With fewer, the server silently hides triggers and events.
    private static func requirePrivileges(_ session: SQLSession) throws {
        let grants = try session.query("SHOW GRANTS").rows.compactMap { $0.first ?? nil }
        guard grants.contains(where: { $0.hasPrefix("GRANT ALL PRIVILEGES ON *.*") }) else {
            throw DataTransferError(
                "the agent's account may not read everything at \(session.configuration.address). Run `wolfscale bridge prepare` at that "
                    + "site, or GRANT ALL PRIVILEGES ON *.* TO \(SQLSession.quoted(session.configuration.user))@'%' WITH GRANT OPTION"
            )
        }
    }

    // MARK: Definitions

    /// Opens the snapshot. It does not cover definitions, so they are read before and after, until both reads agree.
    private func begin(_ session: SQLSession) throws -> (SQLSession, GTIDPosition, Definitions) {
        var before = try definitions(session)
        for _ in 0..<Self.attemptsMax {
            let snapshot = try SQLSession.snapshot(login, settings: TableRowDumper.settings)
            guard let position = try ConsistentReadSession.position(of: snapshot, mayRaisePacketLimit: true) else {
                throw DataTransferError(
                    "\(login.address) does not report its binlog position; set log_bin and log_slave_updates there"
                )
            }
            let after = try definitions(session)
            if after == before { return (snapshot, position, after) }
            snapshot.close()
            before = after
        }
        throw DataTransferError(
            "tables are created or altered at the other site all the time; try again when that has ended")
    }

    private func definitions(_ session: SQLSession) throws(SQLError) -> Definitions {
        var found: [String] = []
        var reader = SchemaObjectReader(source: session, includes: { !SystemSchemasAndAccounts.isDatabase($0) }) {
            name, error in
            found.append("\(name): \(error.message)")
        }
        reader.replacesAccounts = true
        reader.keepsDatabaseCollations = true
        let tables = try TableCatalogEntry.all(session)
        return Definitions(
            databases: try databases(session), tables: tables,
            creations: try tables.filter { !$0.isView }.map { table throws(SQLError) in
                try creation(of: table, session)
            },
            programs: try reader.programs(), events: try reader.events().map(Self.disabled),
            accounts: try reader.accounts().filter { $0.user != login.user },
            grantTables: try GrantTables(readFrom: session, except: login.user), notes: found)
    }

    /// Marks an event DISABLE ON SLAVE, as MariaDB's replication does, so that it runs only at the primary site.
    static func disabled(_ event: NonTableSchemaObject) -> NonTableSchemaObject {
        var event = event
        if let place = event.statement.firstRange(of: /PRESERVE ENABLE\b/) {
            event.statement.replaceSubrange(place, with: "PRESERVE DISABLE ON SLAVE")
        }
        return event
    }

    private func databases(_ session: SQLSession) throws(SQLError) -> [NonTableSchemaObject] {
        try session.applicationDatabases().map { name throws(SQLError) in
            let shown = try session.query("SHOW CREATE DATABASE \(SQLSession.quoted(name))").rows.first ?? []
            return NonTableSchemaObject(name: "database \(name)", statement: (shown.count > 1 ? shown[1] : nil) ?? "")
        }
    }

    private func creation(of table: TableCatalogEntry, _ session: SQLSession) throws(SQLError) -> NonTableSchemaObject {
        NonTableSchemaObject(
            name: "table \(table.schema).\(table.name)",
            statement: try ShowCreateTableReader.read(table.quoted, isSequence: table.isSequence, session),
            // The defaults of TIMESTAMP columns were read in UTC.
            settings: ["USE \(SQLSession.quoted(table.schema))", "SET SESSION time_zone = '+00:00'"])
    }
}
