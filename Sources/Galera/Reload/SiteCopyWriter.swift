import DataTransfer
import Foundation
import MariaDBClient
import Synchronization

/// Writes another site's data into a Galera cluster, through one of its nodes; the others get it from that one.
///
/// Rows are written by several sessions at once. Everything else is done in order, after the rows before it.
final class SiteCopyWriter: @unchecked Sendable {
    private let nodes: SiteCopyNodes
    private let administrator: SQLSession
    private let ownUser: String
    private let rows: RowWriters
    private let notes = Mutex<[String]>([])
    /// The source's accounts; nil if it sends them as statements only.
    private var grantTables: GrantTables?

    /// The session settings that are restored before each object is created. The source may hold definitions that this
    /// server's `sql_mode` rejects.
    private static let objectSettings =
        "SET NAMES utf8mb4, SESSION sql_mode = 'NO_ENGINE_SUBSTITUTION,ALLOW_INVALID_DATES', time_zone = DEFAULT"

    /// - Parameters:
    ///   - node: Where the rows are written, as the agent's account.
    ///   - logins: All nodes of the cluster, for what Galera does not replicate.
    init(to node: SQLConfiguration, of logins: [SQLConfiguration]) throws {
        let nodes = SiteCopyNodes(logins)
        self.nodes = nodes
        ownUser = node.user
        var login = node
        login.initStatements += [
            SessionDefaults.statement,
            "SET SESSION foreign_key_checks = 0, lock_wait_timeout = 60 /*M!101000 , explicit_defaults_for_timestamp = 1 */",
        ]
        administrator = try SQLSession(login)
        rows = try RowWriters(node) { try nodes.write(rows: $0) }
    }

    /// Messages about objects that could not be copied.
    var leftOut: [String] { notes.withLock { $0 } }

    /// Drops all application databases, before the copy is written.
    func begin(_ beginning: SiteCopyBeginning) throws {
        grantTables = beginning.grantTables
        for name in try administrator.applicationDatabases() {
            try administrator.query("DROP DATABASE IF EXISTS \(SQLSession.quoted(name))")
        }
    }

    /// Waits while the cluster is slower than the link.
    func write(_ frame: SiteCopyFrame) throws {
        switch frame {
        case .rows(let statement): try rows.write(statement)
        case .localRows(let statement):
            try rows.finish()
            try nodes.write(rows: statement)
        case .objects(let objects):
            try rows.finish()
            try create(objects.filter { $0.user == nil })
            try createAccounts(objects.filter { $0.user != nil && $0.user != ownUser })
        case .end(let more):
            try rows.finish()
            try writeGrantTables()
            // Create the marker table, which a verification against a third site may already be writing to.
            try administrator.query(SiteMarks.definition)
            notes.withLock { $0 += more }
        case .beginning, .failed: break
        }
    }

    /// Aborts all writes. May be called from any thread.
    func close() {
        rows.close()
        nodes.close()
        administrator.interrupt()
    }

    // MARK: Definitions

    private func create(_ objects: [DatabaseObject]) throws {
        let failures = try execute(objects)
        // A rejected table or database fails the copy, because its rows would be lost.
        if let first = failures.first(where: { $0.hasPrefix("table ") || $0.hasPrefix("database ") }) {
            throw CopyError("this cluster does not accept \(first)")
        }
        notes.withLock { $0 += failures }
    }

    /// - Returns: the objects that the server refused, each with the reason.
    private func execute(_ objects: [DatabaseObject]) throws(SQLError) -> [String] {
        var failures: [String] = []
        let writer = ObjectWriter(cluster: administrator) { name, error in failures.append("\(name): \(error.message)")
        }
        try writer.create(
            objects.map { object in
                var object = object
                object.settings.insert(Self.objectSettings, at: 0)
                return object
            })
        return failures
    }

    // MARK: Accounts

    /// Statements also reach a node that is offline now and rejoins by IST. ``writeGrantTables()`` adds what they cannot express.
    ///
    /// Galera replicates such a statement before it checks roles and passwords, and the other nodes skip these checks. A statement
    /// that fails them would succeed there, and the nodes' GTIDs would differ.
    private func createAccounts(_ objects: [DatabaseObject]) throws {
        guard !objects.isEmpty else { return }
        if grantTables != nil, try validatesPasswords() { return }
        if objects.contains(where: { $0.statement.hasPrefix("GRANT") }) {
            try nodes.forEach { try GrantTables.administerAllRoles($0) }
        }
        let failures = try execute(objects)
        if grantTables == nil { notes.withLock { $0 += failures } }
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
        try KeptAccounts.record(own.objects.subtracting(grantTables.objects), administrator)
        try nodes.forEach { try grantTables.write(to: $0, except: ownUser) }
    }
}
