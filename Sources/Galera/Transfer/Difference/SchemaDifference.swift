import ClusterCore
import DataTransfer
import MariaDBClient

/// The primary site's definitions, as of its snapshot.
struct ResyncCatalog: Codable, Equatable, Sendable {
    struct Table: Codable, Equatable, Sendable {
        var name: TableName
        var creation: NonTableSchemaObject
    }

    var header: SiteCopyHeader
    var databases: [NonTableSchemaObject]
    /// The tables and sequences.
    var tables: [Table]
    var sequenceValues: [NonTableSchemaObject]
    /// The triggers, routines, views and events.
    var programs: [NonTableSchemaObject]
    var programNames: [StoredProgramName]
    var accounts: [NonTableSchemaObject]
    var notes: [String]

    init(_ reader: SiteCopyReader) throws {
        let definitions: SiteDefinitions = reader.definitions
        (header, sequenceValues) = (reader.header, try reader.sequenceValues())
        (databases, accounts, notes) = (definitions.databases, definitions.accounts, reader.notes)
        tables = definitions.createdTables.map { Table(name: $0.entry.tableName, creation: $0.creation) }
        (programs, programNames) = (definitions.programs + definitions.events, definitions.programNames)
    }
}

/// The statements that give a fenced site the primary site's definitions.
struct SchemaDifference {
    /// These run first. Each may find its object missing.
    private(set) var removals: [SQL] = []
    /// Groups of objects that are created in this order, before and after the rows are written.
    private(set) var beforeRows: [[NonTableSchemaObject]] = []
    private(set) var afterRows: [[NonTableSchemaObject]] = []
    /// This site's definitions that the primary site lacks, or has in another form.
    private(set) var replaced: [NonTableSchemaObject] = []
    /// This site's tables that are dropped, whether or not they are created again.
    private(set) var droppedTables: Set<TableName> = []

    /// - Parameters:
    ///   - methods: How each table whose rows differ is written.
    ///   - loaded: The tables that this site has got from the primary since `own` was read.
    ///   - keptAccounts: This site's own accounts, named as in ``GrantTables/objects``.
    init(
        from own: SiteDefinitions, to primary: ResyncCatalog, methods: [TableName: ResyncTableHeader.Method],
        loaded: Set<TableName> = [], keptAccounts: Set<ExactText>
    ) {
        let tables: [NonTableSchemaObject] = compareTables(own, primary, methods, loaded: loaded)
        let programs: [NonTableSchemaObject] = comparePrograms(own, primary, written: droppedTables.union(methods.keys))
        let databases: [NonTableSchemaObject] = compareDatabases(own.databases, primary.databases)
        let users: Set<ExactText?> = compareAccounts(own, primary, kept: keptAccounts)
        let accounts: [NonTableSchemaObject] = primary.accounts.filter {
            $0.createsAccount && users.contains($0.user?.exact)
        }
        // Dropping a routine revokes the privileges on it.
        let grants: [NonTableSchemaObject] = primary.accounts.filter {
            !$0.createsAccount && (users.contains($0.user?.exact) || !programs.isEmpty)
        }
        beforeRows = [accounts, databases, tables]
        afterRows = [primary.sequenceValues + programs, grants]
    }

    private mutating func compareTables(
        _ own: SiteDefinitions, _ primary: ResyncCatalog, _ methods: [TableName: ResyncTableHeader.Method],
        loaded: Set<TableName>
    ) -> [NonTableSchemaObject] {
        let wanted: [TableName: [ResyncCatalog.Table]] = Dictionary(grouping: primary.tables, by: \.name)
        var kept: Set<TableName> = loaded
        for (entry, creation) in own.createdTables {
            let name: TableName = entry.tableName
            let isSame: Bool =
                wanted[name].map { SiteDefinitions.comparable($0[0].creation) } == SiteDefinitions.comparable(creation)
            if !isSame, !creation.statement.isEmpty { replaced.append(creation) }
            if isSame, methods[name, default: .patch] == .patch {
                kept.insert(name)
            } else {
                droppedTables.insert(name)
            }
        }
        let created: [ResyncCatalog.Table] = primary.tables.filter { !kept.contains($0.name) }
        // If a power cut has damaged a table's .frm file on some node, the first DROP removes only that file. Only a
        // DROP that finds no such file removes the table from InnoDB.
        removals += (Array(droppedTables) + created.map(\.name)).map { "DROP TABLE IF EXISTS \($0.quoted)" }
        return created.map(\.creation)
    }

    /// - Parameter written: The tables whose triggers must not exist while the rows are written.
    private mutating func comparePrograms(_ own: SiteDefinitions, _ primary: ResyncCatalog, written: Set<TableName>)
        -> [NonTableSchemaObject]
    {
        let present: [ExactText: [NonTableSchemaObject]] = Dictionary(
            grouping: own.programs + own.events, by: \.name.exact)
        let wanted: [ExactText: [NonTableSchemaObject]] = Dictionary(grouping: primary.programs, by: \.name.exact)
        let unreadable: Set<ExactText> = Set(primary.programNames.map(\.label)).subtracting(wanted.keys)
        let names: [StoredProgramName] = (own.programNames + primary.programNames).filter {
            !unreadable.contains($0.label)
        }
        var changed: Set<ExactText> = Set(names.map(\.label).filter { wanted[$0] == nil || present[$0] != wanted[$0] })
        replaced += changed.sorted().filter {
            present[$0]?.map(Self.withoutSlaveStatus) != wanted[$0]?.map(Self.withoutSlaveStatus)
        }.flatMap { present[$0] ?? [] }
        changed.formUnion(own.eventsWithLocalStatus.intersection(names.map(\.label)))
        // Dropping a package drops its body too.
        let packages: [ExactText] = names.filter(\.isPackage).map(\.label)
        if !changed.isDisjoint(with: packages) { changed.formUnion(packages) }
        // Triggers fire in the order of their creation, so those of one table are created together.
        let moved: Set<StoredProgramName> = Set(own.programNames).symmetricDifference(primary.programNames)
        let tables: Set<TableName> = written.union(
            names.filter { changed.contains($0.label) || moved.contains($0) }.compactMap(\.table))
        changed.formUnion(own.programNames.filter { $0.table.map(tables.contains) == true }.map(\.label))
        // A dropped table takes its triggers with it. Galera would log the DROP of a missing trigger on one node only.
        let remaining: [StoredProgramName] = own.programNames.filter { $0.table.map(droppedTables.contains) != true }
        removals += remaining.filter { changed.contains($0.label) }.flatMap(\.removal)
        return primary.programs.filter { changed.contains($0.name.exact) }
    }

    /// Replication marks a disabled event DISABLE ON SLAVE, which is no definition worth saving.
    private static func withoutSlaveStatus(_ program: NonTableSchemaObject) -> NonTableSchemaObject {
        var program: NonTableSchemaObject = program
        program.statement.replace("PRESERVE DISABLE ON SLAVE", with: "PRESERVE DISABLE", maxReplacements: 1)
        return program
    }

    private mutating func compareDatabases(_ own: [NonTableSchemaObject], _ primary: [NonTableSchemaObject])
        -> [NonTableSchemaObject]
    {
        var present: [ExactText: [NonTableSchemaObject]] = Dictionary(grouping: own, by: \.name.exact)
        var statements: [NonTableSchemaObject] = []
        for var database in primary {
            if let old = present.removeValue(forKey: database.name.exact) {
                if old == [database] { continue }
                replaced += old
                let comment: String = database.statement.hasSuffix("'") ? "" : " COMMENT ''"
                database.statement = "ALTER\(database.statement.dropFirst("CREATE".count))\(comment)"
            }
            statements.append(database)
        }
        let extra: [NonTableSchemaObject] = own.filter { present[$0.name.exact] != nil }
        replaced += extra
        removals += extra.compactMap { $0.name.after(prefix: "database ") }.map {
            "DROP DATABASE IF EXISTS \(identifier: $0)"
        }
        return statements
    }

    /// - Returns: The user names whose accounts differ.
    private mutating func compareAccounts(_ own: SiteDefinitions, _ primary: ResyncCatalog, kept: Set<ExactText>)
        -> Set<ExactText?>
    {
        let wanted: Set<ExactText> = primary.header.grantTables?.objects ?? own.grantTables.objects
        var users: Set<ExactText?> = []
        for object in own.grantTables.objects.subtracting(kept).sorted() {
            if let account = GaleraAccountName(object: object.description), !account.user.isEmpty {
                users.insert(account.user.exact)
                if !wanted.contains(object) { removals.append("DROP USER IF EXISTS \(account.quoted)") }
            } else if let role = object.description.after(prefix: "role ") {
                users.insert(role.exact)
                if !wanted.contains(object) { removals.append("DROP ROLE IF EXISTS \(identifier: role)") }
            }
        }
        let common: Set<ExactText> = Set(own.accounts.map(\.statement.exact)).intersection(
            primary.accounts.map(\.statement.exact))
        let lost: [NonTableSchemaObject] = own.accounts.filter {
            users.contains($0.user?.exact) && !common.contains($0.statement.exact)
        }
        // Each agent gives the API's account a password of its own.
        replaced += lost.filter { $0.user != GaleraAPIAccount.user }
        return Set((lost + primary.accounts.filter { !common.contains($0.statement.exact) }).map { $0.user?.exact })
    }
}

extension SchemaDifference {
    /// Changes the site's definitions, and calls `writeRows` when its tables exist and their triggers do not.
    func write(with writer: SiteCopyWriter, _ session: SQLSession, writeRows: () throws -> Void) throws {
        // Reading the definitions has selected a database, which may be dropped now.
        try session.query("USE mysql")
        for statement in removals { try remove(by: statement, session) }
        for objects in beforeRows { try writer.write(.objects(objects)) }
        try writeRows()
        for objects in afterRows { try writer.write(.objects(objects)) }
    }

    /// Galera opens a table before it replicates a DROP, and gives up if that fails. So a damaged table is first dropped
    /// on this node alone.
    private func remove(by statement: SQL, _ session: SQLSession) throws {
        do throws(SQLError) { try session.query(statement) } catch {
            guard error.isUnreadableTable else { throw error }
            var login: SQLConfiguration = session.configuration
            login.initStatements.append("SET SESSION wsrep_on = OFF, sql_log_bin = 0")
            let local: SQLSession = try SQLSession(login)
            defer { local.close() }
            try local.query(statement)
            try session.query(statement)
        }
    }
}
