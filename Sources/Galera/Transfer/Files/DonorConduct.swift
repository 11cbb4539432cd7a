import DataTransfer
import MariaDBClient
import Probes

/// Checks that the node which the agent has asked makes the copy, with backup locks and with all its tables.
///
/// A donor obeys its own option files, and nothing in the copy shows which options those have. All calls block.
struct DonorConduct: Sendable {
    private let name: String
    private let login: SQLConfiguration
    /// `Com_backup` before the request, which counts `BACKUP STAGE` statements.
    private let backupStages: String?
    /// The values of ``viewStatements`` before the request.
    private let viewChanges: [String?]
    /// The node's time before the request, in UTC.
    private let begunAt: String

    private static let listedMax: Int = 5
    /// The counters of the statements that make a view appear. The server does not show when a view was created.
    private static let viewStatements: [String] = ["Com_create_view", "Com_rename_table"]
    private static let optionGroups: String =
        "inno-backup-opts and from the [mariabackup], [mariadb-backup] and [xtrabackup] groups in that node's option files"

    /// Call this before the request.
    init(of name: String, at server: SQLConfiguration) throws(SQLError) {
        var login: SQLConfiguration = server
        login.initStatements.append("SET SESSION time_zone = '+00:00', max_statement_time = 0")
        let session: SQLSession = try SQLSession(login)
        defer { session.close() }
        self.name = name
        self.login = login
        backupStages = try Self.status("Com_backup", session)
        viewChanges = try Self.viewChanges(session)
        begunAt = try session.query("SELECT NOW()").scalar ?? ""
    }

    /// Call this once a donor has answered. The cluster may have changed since the node was chosen.
    func requireDonor() throws {
        let session: SQLSession = try SQLSession(login)
        defer { session.close() }
        if try Self.status("wsrep_local_state", session) == "2" { return }
        throw DataTransferError(
            """
            Galera has chosen another donor than \(name), because it takes the first node whose name begins with the \
            requested one. Give each node a wsrep_node_name with which no other node's begins
            """)
    }

    /// Call this as the copy arrives, so that a useless one ends at its first file.
    func requireFullPlainCopy(_ stream: MBStreamInfoReader) throws {
        if stream.isCompressed {
            throw DataTransferError(
                """
                \(name) compresses each file of the copy, which the agent cannot unpack. Remove compress from [sst], \
                from \(Self.optionGroups). The [sst] option compressor is supported
                """)
        }
        guard stream.isIncremental else { return }
        throw DataTransferError(
            "\(name) sends an incremental backup. Remove the incremental-* options from \(Self.optionGroups)")
    }

    /// Call this when the copy has ended.
    ///
    /// - Parameter copied: As in ``MBStreamInfoReader/tables``.
    func requireLocksAndTables(_ copied: Set<String>) throws {
        let session: SQLSession = try SQLSession(login)
        defer { session.close() }
        guard try Self.status("Com_backup", session) != backupStages else {
            throw DataTransferError(
                """
                \(name) has made the copy without backup locks, so it may be inconsistent. Remove no-lock from \
                \(Self.optionGroups)
                """)
        }
        try requireTables(copied, session)
    }

    func requireTables(_ copied: Set<String>, _ session: SQLSession) throws {
        let missing: [(name: String, directory: String)] = try tables(notIn: copied, session)
        guard let first = missing.first else { return }
        let lacksDatabase: Bool = !copied.contains { $0.hasPrefix(first.directory + "/") }
        let options: String =
            lacksDatabase ? "databases-exclude, databases or databases-file" : "tables-exclude, tables or tables-file"
        throw DataTransferError(
            """
            \(name) has left tables out of the copy, such as \(missing.map(\.name).joined(separator: ", ")). The probable \
            cause is \(options). Remove the options that select tables or databases from \(Self.optionGroups)
            """)
    }

    /// Some tables and views that the node has had since before the copy, and that the copy lacks.
    private func tables(notIn copied: Set<String>, _ session: SQLSession) throws(SQLError)
        -> [(name: String, directory: String)]
    {
        // A query for names alone opens no table.
        let all: SQL = """
            SELECT TABLE_SCHEMA, TABLE_NAME, CAST(CONVERT(TABLE_SCHEMA USING filename) AS BINARY), \
            CAST(CONVERT(TABLE_NAME USING filename) AS BINARY) FROM information_schema.TABLES \
            WHERE TABLE_SCHEMA NOT IN ('information_schema', 'performance_schema')
            """
        let rows: [[String?]] = try session.query(all).rows
        let isOldView: SQL = try Self.viewChanges(session) == viewChanges ? "TABLE_TYPE = 'VIEW'" : "FALSE"
        var missing: [(name: String, directory: String)] = []
        for row in rows where missing.count < Self.listedMax {
            let names: [String] = row.map { $0 ?? "" }
            // A name that is not valid in a file name, or that Windows reserves, has another spelling on disk.
            let paths: [String] = [names[2], names[2] + "@@@"].flatMap {
                ["\($0)/\(names[3])", "\($0)/\(names[3])@@@"]
            }
            if paths.contains(where: copied.contains) || names.contains(where: { $0.hasPrefix("#mysql50#") }) {
                continue
            }
            let isOld: SQL = """
                SELECT 1 FROM information_schema.TABLES WHERE TABLE_SCHEMA = \(value: names[0]) \
                AND TABLE_NAME = \(value: names[1]) AND (CREATE_TIME < \(value: begunAt) OR \(isOldView))
                """
            if try session.query(isOld).scalar != nil { missing.append(("\(names[0]).\(names[1])", names[2])) }
        }
        return missing
    }

    private static func viewChanges(_ session: SQLSession) throws(SQLError) -> [String?] {
        try viewStatements.map { name throws(SQLError) in try status(name, session) }
    }

    private static func status(_ name: String, _ session: SQLSession) throws(SQLError) -> String? {
        try session.query("SHOW GLOBAL STATUS WHERE Variable_name = \(value: name)").rows.first?[1]
    }
}
