import CDispatch
import ClusterCore
import Config
import CoreFoundation
import DataTransfer
import Foundation
import Glibc
import Logging
import MariaDBClient
import NIOPosix
import Orphans
import Platform
import Probes

/// The mariadbd that the agent runs itself (`database.managed = true`): installed on first start, started as SLAVE, adopted again
/// by pid file, killed when it must be fenced.
package struct ManagedServer: DatabaseServer {
    let options: ServerOptions
    let account: AgentAccount
    /// `database.user`
    let application: String
    let logger: Logger
    /// Threads for blocking work.
    let threads: NIOThreadPool

    package let errorLog: ErrorLog?
    package let schemaFiles: SchemaFiles?

    init(options: ServerOptions, account: AgentAccount, application: String, logger: Logger, threads: NIOThreadPool) {
        self.options = options
        self.account = account
        self.application = application
        self.logger = logger
        self.threads = threads
        errorLog = ErrorLog(path: options.paths.errorLog)
        schemaFiles = SchemaFiles(in: options.paths.data)
    }

    var paths: ServerPaths { options.paths }

    package var dataDirectory: String? { paths.data }

    package var administration: SQLConfiguration {
        SQLConfiguration(
            address: .unix(paths.socket), user: AgentAccount.name, password: account.password,
            connectTimeout: .seconds(5))
    }

    package var acceptance: [DatabaseRules.Setting] {
        DatabaseRules.acceptance.map { usual in
            var setting = usual
            if let value = options.value(of: setting.name) { setting.value = value }
            return setting
        }
    }

    package var runsEvents: Bool { ["ON", "1"].contains(options.value(of: "event_scheduler")?.uppercased() ?? "ON") }

    package func keepAccount(_ session: SQLSession) throws(SQLError) {
        let found = try session.execute(
            """
            SELECT JSON_VALUE(Priv, '$.authentication_string'), JSON_VALUE(Priv, '$.access') > 0, \
            JSON_VALUE(Priv, '$.account_locked') = 0, JSON_VALUE(Priv, '$.password_lifetime') = 0 \
            FROM mysql.global_priv WHERE User = ? AND Host = 'localhost'
            """, [.string(AgentAccount.name)]
        ).rows.first
        // Accounts are replicated, so the import of a dump gives all members the password of one.
        if found == [account.storedPassword, "1", "1", "1"] { return }
        for statement in account.statements { try session.query(statement) }
        try session.query("SET SESSION sql_log_bin = 1")
    }

    package func start() async throws -> StartedServer { try await start(hasRolledBack: false) }

    private func start(hasRolledBack: Bool, arguments: [String] = []) async throws -> StartedServer {
        if let running = ServerProcess.adopt(pidFile: paths.pidFile, marker: paths.marker) {
            try await makeAccountIfMissing()
            if await isUp(running, silentMax: .seconds(5)) {
                await upgradeTables(adopted: true)
                return StartedServer(process: running, adopted: true)
            }
            logger.warning(
                "the server that runs does not answer; it is killed and started again",
                metadata: ["pid": "\(running.pid)"])
            await running.fence()
        }
        let isNew = try await threads.runIfActive { try prepare() }
        let logStart = errorLogSize()
        let process = try ServerProcess.spawn(
            [try ServerProgram.require("mariadbd"), paths.marker] + arguments, log: paths.errorLog)
        if await isUp(process, silentMax: .seconds(120)) {
            let isCopy: Bool
            do {
                isCopy = try await threads.runIfActive { CopyReceiver.isUnused(paths.data) }
                try await takeOverPositionOfCopy()
            } catch {
                // Both throw when the agent is stopping, and nobody else knows of the process yet.
                await process.stop()
                throw error
            }
            await upgradeTables(adopted: false)
            return StartedServer(process: process, adopted: false, isNew: isNew, isCopy: isCopy)
        }
        if process.isRunning {
            await process.fence()
            throw ControlError.unresponsive("mariadbd accepted connections, but did not answer; see \(paths.errorLog)")
        }
        let messages = readErrorLog(from: logStart)
        if !hasRolledBack, messages.contains(Self.preparedMessage), CopyReceiver.mark(in: paths.data) != nil {
            try await rollBackPrepared()
            return try await start(hasRolledBack: true)
        }
        let failure = Self.explain(messages, paths: paths, port: options.port)
        guard case .refusesReplicaRole = failure, arguments.isEmpty else { throw failure }
        // After a power cut, every member may be in this state. The server stays read-only, and what it commits now is
        // compared with the log like everything else.
        logger.notice("the end of the binary log cannot be undone, so the server recovers with all of it")
        return try await start(hasRolledBack: hasRolledBack, arguments: ["--init-rpl-role=MASTER"])
    }

    package func exportOrphans(after position: String, to directory: String) async throws {
        let files = try BinlogPlace.files(in: paths.data)
        guard !files.isEmpty else { throw ControlError.commandFailed("there is no binlog in \(paths.data)") }
        try DurableFile.makeDirectory(directory)
        let binlogs = files.map { paths.data + "/" + $0 }
        try await threads.runIfActive { [logger] in
            do {
                // Only from 10.8 on, the tool can begin at a GTID.
                do { try OrphanExport.describe(binlogs, after: position, in: directory) } catch {
                    try OrphanExport.describe(binlogs.suffix(2), in: directory)
                    logger.error(
                        "the export in \(directory) also holds writes that the cluster has: compare before you replay any",
                        metadata: ["error": "\(error)"])
                }
            } catch {
                logger.error(
                    "unconfirmed writes cannot be written as text. The last binary logs are saved in \(directory): read them with mariadb-binlog, or by a server with the same keys if they are encrypted",
                    metadata: ["error": "\(error)"])
            }
            for file in files.suffix(2) { try DurableFile.copy("\(paths.data)/\(file)", to: "\(directory)/\(file)") }
        }
    }

    package func holdsBinlog(file: String, endingWith end: [UInt8], at offset: UInt64) async -> Bool {
        let path = paths.data + "/" + file
        guard !file.contains("/"), offset >= end.count, let binlog = FileHandle(forReadingAtPath: path) else {
            return false
        }
        do {
            try binlog.seek(toOffset: offset - UInt64(end.count))
            return try binlog.read(upToCount: end.count).map { Array($0) } == end
        } catch {
            logger.warning("cannot read the binary log", metadata: ["file": "\(file)", "error": "\(error)"])
            return false
        }
    }

    package func binlogEnd() async -> BinlogPlace? { await readBinlog { try BinlogPlace.end(in: paths.data) } }

    package func ownTransactions(of server: UInt32, since place: BinlogPlace) async -> BinlogPlace.OwnTransactions? {
        await readBinlog { try place.ownTransactions(of: server, in: paths.data) }
    }

    package func transactions(since place: BinlogPlace) async -> Set<GTID>? {
        await readBinlog { try place.transactions(in: paths.data) }
    }

    /// Without an answer, for example because the binlog is encrypted, a copy repairs what could have been repaired without one.
    private func readBinlog<Value: Sendable>(_ read: @escaping @Sendable () throws -> Value?) async -> Value? {
        do { return try await threads.runIfActive(read) } catch {
            logger.info("the binary log can't be read", metadata: ["error": "\(error)"])
            return nil
        }
    }

    // MARK: Preparing

    /// - Returns: whether the database was installed just now.
    private func prepare() throws -> Bool {
        let files = FileManager.default
        for directory in [paths.run, paths.temporary] {
            try DurableFile.makeDirectory(directory)
        }
        try DurableFile.write(try linkingSocket().render(), to: paths.optionFile)
        try writeInitFile()
        try finishReplacing()
        try requireReadableFiles()
        let isNew = !files.fileExists(atPath: paths.data + "/mysql")
        if isNew { try install() }
        try checkPort()
        return isNew
    }

    private func writeInitFile() throws {
        let own = [AgentAccount.removingSuperuser(named: application), options.binlogExpiry].compactMap { $0 }
        let statements = account.statements + own
        let text = statements.map { $0 + ";\n" }.joined()
        try DurableFile.write(text, to: paths.initFile)
    }

    /// A server that an earlier release started has no account of the agent's yet.
    private func makeAccountIfMissing() async throws {
        let (administration, account) = (administration, account)
        var byName = administration
        (byName.user, byName.password) = (NSUserName(), nil)
        try await threads.runIfActive { [byName] in
            do throws(SQLError) {
                try SQLSession(administration).close()
            } catch {
                guard error.errno == Self.accessDenied else { return }
                do throws(SQLError) {
                    let session = try SQLSession(byName)
                    defer { session.close() }
                    for statement in account.statements { try session.query(statement) }
                } catch {
                    // The server is started again then, which makes the account.
                }
            }
        }
    }

    private static let accessDenied: UInt32 = 1045

    /// Installed beside its place and then moved there, so that a half-made directory is never taken for a whole one.
    private func install() throws {
        let unfinished = paths.files + ".installing"
        try DurableFile.remove(unfinished)
        logger.info("installing the database", metadata: ["path": "\(paths.data)"])
        try DataDirectoryInstaller(
            directory: unfinished, temporary: paths.temporary, log: paths.errorLog, options: options
        ).run()
        // Not every release does this itself.
        if UpgradeMark.read(in: unfinished) == nil, let version = ServerVersion(programOutput: try version()) {
            try UpgradeMark.write(version, in: unfinished)
        }
        try DurableFile.remove(paths.files)
        // `mariadb-install-db` leaves the system tables unsynced.
        try DurableFile.publish(unfinished, as: paths.files)
    }

    private func checkPort() throws {
        let descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        defer { close(descriptor) }
        var on: Int32 = 1
        setsockopt(descriptor, SOL_SOCKET, SO_REUSEADDR, &on, socklen_t(MemoryLayout<Int32>.size))
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_port = in_port_t(options.port).bigEndian
        let host = options.host == "localhost" ? "127.0.0.1" : options.host
        guard inet_pton(AF_INET, host, &address.sin_addr) == 1 else { return }
        let code = withUnsafePointer(to: &address) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                bind(descriptor, $0, socklen_t(MemoryLayout<sockaddr_in>.size))
            }
        }
        if code != 0 && errno == EADDRINUSE {
            throw ControlError.portInUse(
                "\(host):\(options.port) is in use by another program, so the managed MariaDB can't listen there; "
                    + "stop that program or set database.port to a free port")
        }
    }

    // MARK: Waiting

    /// Waits until the server answers. Recovery after a crash can take hours, and would begin again if the server were killed. Nobody
    /// listens meanwhile.
    ///
    /// - Parameter silentMax: how long it may listen without an answer.
    private func isUp(_ process: ServerProcess, silentMax: Duration) async -> Bool {
        let start = ContinuousClock.now
        var silentSince: ContinuousClock.Instant?
        var nextReport = start + .seconds(30)
        while process.isRunning {
            switch await attemptLogin(threads) {
            case .succeeded: return true
            case .noListener: silentSince = nil
            case .failed: silentSince = silentSince ?? .now
            }
            if let silentSince, ContinuousClock.now - silentSince > silentMax { return false }
            if ContinuousClock.now > nextReport {
                nextReport = .now + .seconds(300)
                logger.notice(
                    "mariadbd is still starting; after a crash it first recovers its data, which can take long",
                    metadata: [
                        "seconds": "\((ContinuousClock.now - start).components.seconds)", "log": "\(paths.errorLog)",
                    ])
            }
            do { try await Task.sleep(for: .milliseconds(20)) } catch { return false }
        }
        return false
    }

    private func errorLogSize() -> UInt64 {
        var status = stat()
        return stat(paths.errorLog, &status) == 0 ? UInt64(status.st_size) : 0
    }

    private func readErrorLog(from offset: UInt64) -> String {
        guard let file = FileHandle(forReadingAtPath: paths.errorLog) else { return "" }
        do {
            defer { file.closeFile() }
            try file.seek(toOffset: offset)
            return String(decoding: try file.read(upToCount: 256 * 1024) ?? Data(), as: UTF8.self)
        } catch { return "" }
    }

    private static let preparedMessage = "prepared transactions! It means"

    /// A copy may hold transactions that the donor was about to commit, and not the binary log that tells their fate. Its position does
    /// not count them, so they come again from the log. The server ends when it has done this.
    private func rollBackPrepared() async throws {
        let arguments = [try ServerProgram.require("mariadbd"), paths.marker, "--tc-heuristic-recover=ROLLBACK"]
        await (try ServerProcess.spawn(arguments, log: paths.errorLog)).waitUntilEnded()
    }

    /// What keeps a server with good files from starting.
    private static let circumstances = [
        "annot allocate memory", "innodb_buffer_pool_size", "innodb_page_size", "Unable to lock",
        "Operating system error number 13 ", "Permission denied", "unknown variable", "unknown option",
    ]

    /// What a server says of files that are damaged or missing.
    private static let damageMessages = [
        preparedMessage, "corrupt", "Plugin 'InnoDB' init function returned error", "Table 'mysql.",
        "InnoDB: Plugin initialization aborted",
        "InnoDB: Database creation was aborted", "Failed to open log (file './", "Can't init tc log",
        "Can't open and lock privilege tables",
        "Aria recovery failed", "Plugin 'Aria' registration as a STORAGE ENGINE failed",
    ]

    /// Turns what the server wrote at its end into one message with a remedy.
    static func explain(_ log: String, paths: ServerPaths, port: Int) -> ControlError {
        let errors = log.split(separator: "\n").filter { $0.contains("[ERROR]") }.map(String.init)
        let last = errors.first ?? log.split(separator: "\n").last.map(String.init) ?? "no message"
        if log.contains("init-rpl-role") || log.contains("Cannot truncate") || log.contains("cannot be trimmed")
            || log.contains("Failed to truncate")
        {
            return .refusesReplicaRole(last)
        }
        if log.contains("Address already in use") {
            return .portInUse("port \(port) is in use by another program; set database.port to a free port (\(last))")
        }
        if log.contains("No space left on device") || log.contains("Disk is full") {
            return .cannotStart("the disk is full; free room under \(paths.dataDirectory) (\(last))")
        }
        // InnoDB says the same of every start that fails, and a copy would fail like the files that it replaces.
        if let reason = errors.first(where: { error in circumstances.contains(where: error.contains) }) {
            return .cannotStart(
                "mariadbd ended while starting: \(reason). Its files are not the cause: check database.server_options, the memory "
                    + "and the owner of the files; see \(paths.errorLog)")
        }
        if damageMessages.contains(where: log.contains) {
            return .damaged("the files of the database are damaged: \(last); see \(paths.errorLog)")
        }
        return .cannotStart("mariadbd ended while starting: \(last); see \(paths.errorLog)")
    }

    // MARK: Tools

}
