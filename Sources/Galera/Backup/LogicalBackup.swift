import DataTransfer
import MariaDBClient
import Probes

/// The base backup of a Galera site: the stream of ``SiteCopyFrame``s that also reloads a site, and the settings that a
/// server needs to load it and to apply the log afterwards.
package enum LogicalBackup {
    /// The variables that decide which definitions a server accepts, and how it reads them.
    private static let variables: [String] = [
        "character_set_server", "collation_server", "default_storage_engine", "innodb_default_row_format",
        "innodb_page_size", "lower_case_table_names", "old_mode", "time_zone",
    ]
    private static let plugins: String = "plugin_load_add"
    private static let agentAccount: String = "agent_account"

    static func describeServer(_ login: SQLConfiguration) throws -> (dataBytes: UInt64, settings: [String: String]) {
        var login = login
        login.connectTimeout = .seconds(5)
        login.initStatements.append(DataCopySessionSettings.statement)
        let session = try SQLSession(login)
        defer { session.close() }
        var settings = try DatabaseProbe.variables(session, variables + ["version"])
        settings[plugins] = try session.query(
            """
            SELECT GROUP_CONCAT(DISTINCT PLUGIN_LIBRARY SEPARATOR ';') FROM information_schema.PLUGINS \
            WHERE PLUGIN_TYPE IN ('AUTHENTICATION', 'STORAGE ENGINE', 'DATA TYPE', 'FTPARSER')
            """
        ).scalar
        // Statements in the log may use named time zones. A restore loads those if its default zone is one.
        if settings["time_zone"]?.contains("/") != true,
            try session.query("SELECT 1 FROM mysql.time_zone_name LIMIT 1").scalar != nil
        {
            settings["time_zone"] = "UTC"
        }
        settings[agentAccount] = try session.query("SELECT CURRENT_USER()").scalar
        let bytes = try session.query("SELECT SUM(DATA_LENGTH + INDEX_LENGTH) FROM information_schema.TABLES").scalar
        return (bytes.flatMap { UInt64($0) } ?? 0, settings)
    }

    /// The lines of an option file for a backup's settings. They come from the destination, so only known names and
    /// plain values are used.
    package static func serverOptions(_ settings: [String: String]) -> [String] {
        (variables + [plugins]).compactMap { name in
            guard let value = settings[name], value.wholeMatch(of: /[\w,;.:+\/-]*/) != nil else { return nil }
            return "\(name == "time_zone" ? "default_time_zone" : name)=\(value)"
        }
    }

    /// Loads a backup into an empty server.
    ///
    /// - Parameter progress: Called with the size of the rows that were written so far.
    /// - Returns: Messages about objects that could not be read or created.
    package static func load(
        from source: any BlockingByteReader, settings: [String: String], into server: SQLConfiguration,
        progress: (UInt64) -> Void
    ) throws -> [String] {
        if let account = settings[agentAccount] { try createLocked(account, at: server) }
        let writer = try SiteCopyWriter(to: server, of: [server], serviceAccounts: nil)
        defer { writer.close() }
        while !writer.progress.isComplete {
            guard let (frame, _) = try SiteCopyFrame.read(from: source) else {
                throw DataTransferError("the backup is incomplete: its data ends early")
            }
            try writer.write(frame)
            progress(writer.progress.writtenBytes)
        }
        return writer.progress.leftOut
    }

    /// A copy leaves out the agent's account, but definers and statements in the log may name it.
    private static func createLocked(_ account: String, at server: SQLConfiguration) throws(SQLError) {
        guard account.utf8.contains(UInt8(ascii: "@")) else { return }
        let name: SQL = GaleraAccountName(account).quoted
        let session = try SQLSession(server)
        defer { session.close() }
        try session.query("CREATE USER IF NOT EXISTS \(name) ACCOUNT LOCK")
        try session.query("GRANT ALL PRIVILEGES ON *.* TO \(name) WITH GRANT OPTION")
    }
}
