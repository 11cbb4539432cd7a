import APIModel
import ClusterCore
import DataTransfer
import Foundation
import Logging
import MariaDBClient
import Platform
import Replication
import Verification

/// The comparison of schema and account definitions.
extension ReplicaVerification {
    /// Compares the definitions of these scopes, and records the differences in the status.
    func compareDefinitions(
        _ scopes: [SchemaChecksumScope], _ checks: ReplicatedChecksums
    ) async throws -> TablesWithSchemaDrift {
        try Task.checkCancellation()
        let begin = clock.now
        var tables = TablesWithSchemaDrift()
        for scope in try await checks.differing(scopes) {
            verifier.status.table = "definitions"
            let found = try await persistentDifferences(in: scope, checks)
            for (id, differences) in found.members.sorted(by: { $0.key < $1.key }) {
                tables.names.formUnion(differences.map(\.object.exact))
                verifier.record(differences.map { $0.reported(at: id) })
            }
            guard !found.isExhaustive else { continue }
            tables.isExhaustive = false
            verifier.skip("more definitions differ than are listed")
        }
        try await throttle(after: clock.now - begin)
        return tables
    }

    /// Compares the options of the sequences that exist on all members.
    func compareSequences(
        in range: TableNameRange, except differing: TablesWithSchemaDrift, _ checks: ReplicatedChecksums
    ) async throws {
        let names = try await checks.runner.run { session throws(SQLError) in try range.sequences(session) }
            .filter { differing.allows($0.table, in: $0.schema) }
        guard !names.isEmpty else { return }
        do { _ = try await compareDefinitions([.sequences(names)], checks) } catch let error as SQLError {
            guard Self.isAboutOneTable(error) else { throw error }
            verifier.skip("some sequences, because somebody changed or locked one meanwhile")
        }
    }

    private static let pauseBetweenPasses = Duration.milliseconds(500)

    /// Finds the differences that persist over several passes, in objects that no DDL statement has named meanwhile.
    /// One pass is not enough: DDL can run between the leader's read and the checksum statement's position in the log.
    private func persistentDifferences(
        in scope: SchemaChecksumScope, _ checks: ReplicatedChecksums
    ) async throws -> ReplicatedChecksums.DefinitionDifferences {
        recentDDLWords = []
        var found = try await checks.differences(in: scope)
        guard !scope.isExact else { return found }
        for _ in 0..<2 where !found.members.isEmpty {
            try await clock.sleep(for: Self.pauseBetweenPasses)
            let again = try await checks.differences(in: scope)
            found.isExhaustive = found.isExhaustive && again.isExhaustive
            found.members = found.members.reduce(into: [:]) { members, one in
                let lasting = one.value.filter { (again.members[one.key] ?? []).contains($0) && !isChanging($0.object) }
                if !lasting.isEmpty { members[one.key] = lasting }
            }
        }
        return found
    }

    /// Whether a recent DDL statement may have named the object, such as `table shop.orders`.
    private func isChanging(_ object: String) -> Bool {
        let name = object.drop { $0 != " " }
        let words = String(name.contains(".") ? name.drop { $0 != "." } : name).sqlWords
        return !words.isEmpty && recentDDLWords.isSuperset(of: words)
    }

    /// Logs the leader's version of each differing definition again. Returns the members that still need a rebuild.
    func repairDefinitions() async throws -> Set<String> {
        let all = (status.definitions ?? []).map { one in
            (
                node: one.node,
                SchemaAndGrantDefinitions.Difference(name: one.name, leader: one.leader, member: one.member)
            )
        }
        let objects = Set(all.filter { SchemaDriftRepair.canRepair($1) }.map(\.1.object.exact)).sorted().map(
            \.description)
        if !objects.isEmpty {
            let checks = ReplicatedChecksums(driver, name: "repair")
            defer { checks.close() }
            try await checks.write { session throws(SQLError) in try SchemaDriftRepair.log(objects, session) }
            let names = objects.prefix(DataVerificationRunner.listedMax).joined(separator: ", ")
            logger.notice("the other members now have the leader's definition of: \(names)")
            history.record("verification.repair", names)
        }
        return Set(all.filter { !SchemaDriftRepair.canRepair($1) }.map(\.node))
    }
}

/// Repairs differing definitions by writing the leader's version to the binlog again.
private enum SchemaDriftRepair {
    /// Whether logging the definition again repairs the difference. Tables and missing databases need a rebuild.
    static func canRepair(_ difference: SchemaAndGrantDefinitions.Difference) -> Bool {
        let kind: String? = difference.object.cut(at: " ")?.before
        if MySQLSchemaTable.holds(difference.object) || kind == "view" || kind == "trigger" { return true }
        return kind == "database" && difference.leader != nil && difference.member != nil
    }

    /// - Parameter objects: Names as in ``SchemaAndGrantDefinitions``, such as `view shop.totals`.
    static func log(_ objects: [String], _ session: SQLSession) throws(SQLError) {
        let rows = objects.filter(MySQLSchemaTable.holds)
        if !rows.isEmpty { try MySQLSchemaTable.log(rows, session) }
        for object in objects {
            guard let (kind, name) = object.cut(at: " ") else { continue }
            // A name with several dots is ambiguous. It does no harm to log an object that does not differ.
            switch kind {
            case "view": for view in TableName.candidates(for: name) { try logView(view, session) }
            case "trigger": for trigger in TableName.candidates(for: name) { try logTriggers(like: trigger, session) }
            case "database": try logDatabase(name, session)
            default: continue
            }
        }
    }

    private static func logView(_ name: TableName, _ session: SQLSession) throws(SQLError) {
        let found: [String: String]?
        do throws(SQLError) { found = try session.query("SHOW CREATE VIEW \(name.quoted)").dictionaries.first } catch {
            // There is no such view, or a table has its name.
            guard [1146, 1347, 1049].contains(error.errno) else { throw error }
            found = nil
        }
        guard let found, let text = found["Create View"] else {
            try session.query("DROP VIEW IF EXISTS \(name.quoted)")
            return
        }
        try create(text, like: found, session)
    }

    /// Recreates all triggers of the trigger's table. Their order matters, and a recreated trigger moves to the end.
    private static func logTriggers(like name: TableName, _ session: SQLSession) throws(SQLError) {
        let triggers = try session.query(
            """
            SELECT EVENT_OBJECT_TABLE, TRIGGER_NAME, SQL_MODE FROM information_schema.TRIGGERS \
            WHERE EVENT_OBJECT_SCHEMA = \(value: name.schema) ORDER BY ACTION_ORDER
            """
        ).rows
        guard let table = triggers.first(where: { $0[1]?.exact == name.name.exact })?[0] else {
            try session.query("DROP TRIGGER IF EXISTS \(name.quoted)")
            return
        }
        try session.query("USE \(identifier: name.schema)")
        // Lock the table, so that no client fires the triggers while they are out of order.
        try session.between("LOCK TABLES \(identifier: table) WRITE", and: "UNLOCK TABLES") {
            () throws(SQLError) in
            for row in triggers where row[0]?.exact == table.exact {
                guard let trigger = row[1], let mode = row[2] else { continue }
                let found = try session.query("SHOW CREATE TRIGGER \(identifier: trigger)").dictionaries.first
                guard let found, let text = found["SQL Original Statement"] else { continue }
                try session.query("SET SESSION sql_mode = \(value: mode)")
                try create(text, like: found, session)
            }
            try session.query("SET SESSION sql_mode = 0")
        }
    }

    /// Recreates a view or trigger with the character sets in `definition`, its `SHOW CREATE` row.
    private static func create(
        _ text: String, like definition: [String: String], _ session: SQLSession
    ) throws(SQLError) {
        guard let client = definition["character_set_client"], let collation = definition["collation_connection"] else {
            return
        }
        guard client.hasPrefix("utf8") || text.utf8.allSatisfy({ $0 < 128 }) else {
            throw SQLError(kind: .client, message: "repeat by hand what is defined in the character set \(client)")
        }
        let create = "CREATE "
        let statement = text.hasPrefix(create) ? create + "OR REPLACE " + text.dropFirst(create.count) : text
        try session.query("SET character_set_client = \(word: client), collation_connection = \(word: collation)")
        try session.query(SQL(unchecked: statement))
        try session.query("SET NAMES utf8mb4")
    }

    private static func logDatabase(_ name: String, _ session: SQLSession) throws(SQLError) {
        let create = "CREATE DATABASE "
        guard let text = try session.query("SHOW CREATE DATABASE \(identifier: name)").rows.first?.last ?? nil,
            text.hasPrefix(create)
        else { return }
        try session.query(SQL(unchecked: "ALTER DATABASE " + text.dropFirst(create.count)))
    }
}
