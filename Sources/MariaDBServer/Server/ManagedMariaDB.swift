import ClusterCore
import Config
import Foundation
import Logging
import MariaDBClient
import NIOPosix
import Platform

/// The mariadbd that the agent runs itself (`database.managed = true`): installed on first start, started as SLAVE,
/// adopted again by pid file, killed when it must be fenced.
package struct ManagedMariaDB: DatabaseServer {
    let options: MariaDBOptionFileBuilder
    let account: AgentAccount
    /// The application's user name, from `database.user`.
    let application: String
    let logger: Logger
    let threads: any BlockingWorkPool
    let clock: any NodeClock

    package let errorLog: ErrorLogTailer?
    package let schemaFiles: UnsyncedSchemaFiles?

    /// How long a server may accept connections without completing a login, if it was adopted or has just started.
    private static let loginTimeout = (adopted: Duration.seconds(5), started: Duration.seconds(120))
    /// When a slow start is first logged, and how often after that.
    private static let progressDelay = (first: Duration.seconds(30), next: Duration.seconds(300))
    private static let loginInterval = Duration.milliseconds(20)

    init(
        options: MariaDBOptionFileBuilder, account: AgentAccount, application: String, logger: Logger,
        threads: any BlockingWorkPool,
        clock: any NodeClock
    ) {
        self.options = options
        self.account = account
        self.application = application
        self.logger = logger
        self.threads = threads
        self.clock = clock
        errorLog = ErrorLogTailer(path: options.paths.errorLog)
        schemaFiles = UnsyncedSchemaFiles(in: options.paths.data)
    }

    var paths: MariaDBPaths { options.paths }

    var binlogDirectory: BinlogDirectory { BinlogDirectory(directory: paths.data, threads: threads, logger: logger) }
    package var binlog: BinlogDirectory? { binlogDirectory }
    package var agentAccount: AgentAccount? { account }

    package var administration: SQLConfiguration { account.login(paths, timeout: .seconds(5)) }

    package var strictness: [ServerRoleRequirements.RequiredVariable] {
        ServerRoleRequirements.strictness.map { .init(name: $0.name, value: options.value(of: $0.name) ?? $0.value) }
    }

    package var runsEvents: Bool { ["ON", "1"].contains(options.value(of: "event_scheduler")?.uppercased() ?? "ON") }

    package func start() async throws -> MariaDBStartResult {
        if let running = try await adopt() { return MariaDBStartResult(process: running, adopted: true) }
        let (isNew, lostPower) = try await threads.runIfActive {
            let isNew = try prepare()
            try checkpointFile.beginRecoveryIfUnsynced()
            return (isNew, checkpointFile.isRecovering)
        }
        let needsUniqueNames = lostPower || options.durability == .log
        var recorded = lostPower ? try await rollBackAfterPowerLoss() : nil
        if needsUniqueNames, let last = isNew ? "" : recorded?.file {
            try await threads.runIfActive { try binlogDirectory.reserveNumbers(through: last) }
        }
        let server = try await launch()
        var process = server.process
        let isCopy: Bool
        do {
            isCopy = try await threads.runIfActive { PhysicalCopyReceiver.isUnused(paths.data) }
            try await adoptPositionOfCopy()
            if needsUniqueNames, try await !threads.runIfActive(binlogDirectory.hasUniqueNames) {
                (process, recorded) = try await renumberBinlog(of: server)
            }
        } catch {
            // These steps throw when the agent stops. No caller knows of the new process yet, so stop it here.
            await process.stop()
            throw error
        }
        await upgradeTables(adopted: false)
        return MariaDBStartResult(process: process, adopted: false, isNew: isNew, isCopy: isCopy, recorded: recorded)
    }

    /// The server that an earlier process of the agent has left running. One that cannot be used is killed.
    private func adopt() async throws -> MariaDBProcess? {
        guard let running = MariaDBProcess.adopt(pidFile: paths.pidFile, marker: paths.marker) else { return nil }
        // What InnoDB reported at the start of that recovery was lost with the earlier process.
        if try await threads.runIfActive({ checkpointFile.isRecovering }) {
            await running.fence()
            return nil
        }
        try await makeAccountIfMissing()
        if await isUp(running, silentMax: Self.loginTimeout.adopted) {
            try await threads.runIfActive(didStart)
            await upgradeTables(adopted: true)
            return running
        }
        logger.warning(
            """
            the running server does not respond; killing and restarting it. If this repeats, read \(paths.errorLog), \
            and check the host's disk and memory
            """, metadata: ["pid": "\(running.pid)"])
        await running.fence()
        await syncAfterExit()
        return nil
    }

    private func didStart() throws {
        try CrashRecoveryMarker(paths: paths).didStart()
        try binlogDirectory.removePlaceholders()
    }

    /// A server that accepts logins, and what it wrote to its error log until then.
    typealias LaunchedServer = (process: MariaDBProcess, messages: String)

    /// Runs mariadbd on the prepared data directory.
    func launch(hasRolledBack: Bool = false, arguments: [String] = []) async throws -> LaunchedServer {
        let recovery = CrashRecoveryMarker(paths: paths)
        try await threads.runIfActive(recovery.willStart)
        let logStart = errorLogEnd
        let process = try MariaDBProcess.spawn(
            paths.timeZonePrefix + [try MariaDBExecutable.require("mariadbd"), paths.marker] + arguments,
            log: paths.errorLog)
        if await isUp(process, silentMax: Self.loginTimeout.started) {
            do { try await threads.runIfActive(didStart) } catch {
                await process.stop()
                throw error
            }
            return (process, readErrorLog(from: logStart))
        }
        if process.isRunning {
            await process.fence()
            throw ServerControlError.unresponsive(
                "mariadbd accepted connections, but did not answer; see \(paths.errorLog)")
        }
        let messages = readErrorLog(from: logStart)
        try await threads.runIfActive { try recovery.didFail(logging: messages) }
        if !hasRolledBack, messages.contains(Self.preparedMessage), PhysicalCopyReceiver.mark(in: paths.data) != nil {
            try await rollBackPrepared()
            return try await launch(hasRolledBack: true)
        }
        let failure = Self.explain(messages, paths: paths, port: options.port)
        guard case .refusesReplicaRole = failure, arguments.isEmpty else { throw failure }
        // After a power cut, every member's server may refuse to start as a replica. With the MASTER role it stays
        // read-only, and what its crash recovery commits is compared with the log as usual.
        logger.notice("the end of the binary log cannot be undone, so the server recovers with all of it")
        return try await launch(hasRolledBack: hasRolledBack, arguments: ["--init-rpl-role=MASTER"])
    }

    /// Creates the agent's account on a running server that an earlier release started without one.
    private func makeAccountIfMissing() async throws {
        var byName = administration
        (byName.user, byName.password) = (NSUserName(), nil)
        try await threads.runIfActive { [byName] in
            do throws(SQLError) {
                try SQLSession(administration).close()
            } catch {
                guard error.errno == MariaDBErrno.accessDenied else { return }
                do throws(SQLError) {
                    let session = try SQLSession(byName)
                    defer { session.close() }
                    for statement in account.statements { try session.query(statement) }
                } catch {
                    // If the account cannot be created here, the server is restarted, and its init file creates it.
                }
            }
        }
    }

    // MARK: Waiting

    /// Waits until the server accepts a login. There is no limit while it does not listen: crash recovery can take
    /// hours, and would start over after a kill.
    ///
    /// - Parameter silentMax: How long the server may listen without accepting a login.
    private func isUp(_ process: MariaDBProcess, silentMax: Duration) async -> Bool {
        let start = clock.now
        var silentSince: ClusterCore.Instant?
        var nextReport = start + Self.progressDelay.first
        while process.isRunning {
            switch await attemptLogin(threads) {
            case .succeeded: return true
            case .noListener: silentSince = nil
            case .failed: silentSince = silentSince ?? clock.now
            }
            if let silentSince, clock.now - silentSince > silentMax { return false }
            if clock.now > nextReport {
                nextReport = clock.now + Self.progressDelay.next
                logger.notice(
                    "mariadbd is still starting; after a crash it first recovers its data, which can take long",
                    metadata: [
                        "seconds": "\((clock.now - start).components.seconds)", "log": "\(paths.errorLog)",
                    ])
            }
            do { try await clock.sleep(for: Self.loginInterval) } catch { return false }
        }
        return false
    }

    private var errorLogEnd: UInt64 { UInt64(FileStatus(paths.errorLog)?.bytes ?? 0) }

    private func readErrorLog(from offset: UInt64) -> String {
        guard let file = FileHandle(forReadingAtPath: paths.errorLog) else { return "" }
        do {
            defer { file.closeFile() }
            try file.seek(toOffset: offset)
            let text: String = String(decoding: try file.read(upToCount: 256 * 1024) ?? Data(), as: UTF8.self)
            // What follows may be text from applications. (I25)
            return text.cut(at: ErrorLogTailer.readyMessage)?.before ?? text
        } catch { return "" }
    }

    private static let preparedMessage = "prepared transactions! It means"

    /// Runs mariadbd once to roll back the prepared transactions, when the binlog that decides their outcome is gone:
    /// in a copy, or after a power cut. The database's position excludes them, so they are applied again from the log.
    ///
    /// - Returns: What the server wrote to its error log.
    @discardableResult
    func rollBackPrepared() async throws -> String {
        let logStart = errorLogEnd
        let arguments = [try MariaDBExecutable.require("mariadbd"), paths.marker, "--tc-heuristic-recover=ROLLBACK"]
        await (try MariaDBProcess.spawn(arguments, log: paths.errorLog)).waitUntilEnded()
        return readErrorLog(from: logStart)
    }

    /// Error messages that blame the host or the options for a failed start, rather than the data files.
    private static let environmentMessages = [
        "annot allocate memory", "innodb_buffer_pool_size", "innodb_page_size", "Unable to lock",
        "Operating system error number 13 ", "Permission denied", "unknown variable", "unknown option",
    ]

    /// Error messages that indicate damaged or missing data files.
    private static let damageMessages = [
        preparedMessage, "corrupt", "Plugin 'InnoDB' init function returned error", "Table 'mysql.",
        "InnoDB: Plugin initialization aborted",
        "InnoDB: Database creation was aborted", "Failed to open log (file './", "Can't init tc log",
        "Can't open and lock privilege tables",
        "Aria recovery failed", "Plugin 'Aria' registration as a STORAGE ENGINE failed",
    ]

    /// Turns the error log of a failed start into one error with a remedy.
    static func explain(_ log: String, paths: MariaDBPaths, port: Int) -> ServerControlError {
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
            return .cannotStart("the disk is full; free space under \(paths.dataDirectory) (\(last))")
        }
        // Rule out the host and the options first: InnoDB logs the same abort for every failed start, and a rebuild
        // would not help.
        if let reason = errors.first(where: { error in environmentMessages.contains(where: error.contains) }) {
            return .cannotStart(
                "mariadbd ended while starting: \(reason). Its files are not the cause: check database.server_options, the memory "
                    + "and the owner of the files; see \(paths.errorLog)")
        }
        if damageMessages.contains(where: log.contains) {
            return .damaged("the files of the database are damaged: \(last); see \(paths.errorLog)")
        }
        return .cannotStart("mariadbd ended while starting: \(last); see \(paths.errorLog)")
    }
}
