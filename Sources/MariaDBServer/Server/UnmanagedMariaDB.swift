import ClusterCore
import Config
import DataTransfer
import Foundation
import Logging
import MariaDBClient
import NIOPosix
import Platform
import Probes

/// A server that the administrator runs (`database.managed = false`). The agent fences and starts it with the
/// configured `/bin/sh` commands, and checks its settings before using it.
package struct UnmanagedMariaDB: DatabaseServer, RunningMariaDBHandle {
    package let administration: SQLConfiguration
    /// Becomes the `server_id`, on which snowflake IDs, GTIDs and the replay of the server's own writes depend.
    let number: NodeNumber
    let startCommand: String
    let fenceCommand: String
    let logger: Logger
    let threads: any BlockingWorkPool
    let clock: any NodeClock

    private static let startTimeout = Duration.seconds(120)
    private static let loginInterval = Duration.milliseconds(100)

    /// Returns nil if the node has a managed server, a Galera site or no database.
    package init?(
        _ configuration: Configuration, number: NodeNumber, clock: any NodeClock, threads: any BlockingWorkPool,
        logger: Logger
    ) throws {
        let database = configuration.database
        guard configuration.hasUnmanagedServer else {
            return nil
        }
        guard let start = database.startCommand, let fence = database.fenceCommand else {
            throw AgentError(
                "with database.managed = false, set database.start_command and database.fence_command, for example to "
                    + "\"systemctl start mariadb\" and \"systemctl kill -s KILL mariadb\"")
        }
        administration = try configuration.attachedAdministration()
        (startCommand, fenceCommand) = (start, fence)
        self.number = number
        self.clock = clock
        self.threads = threads
        self.logger = logger
    }

    package func start() async throws -> MariaDBStartResult {
        let adopted = await answers(threads)
        if !adopted {
            logger.info("starting the database", metadata: ["command": "\(startCommand)"])
            try await shell(startCommand, key: "database.start_command")
            let isUp = try await clock.wait(upTo: Self.startTimeout, pollingEvery: Self.loginInterval) {
                await answers(threads)
            }
            guard isUp else {
                throw ServerControlError.unresponsive(
                    """
                    database.start_command succeeded, but \(administration.address) did not answer within 120 s; read \
                    the server's error log, and check database.host and database.port
                    """)
            }
        }
        try await prepare()
        return MariaDBStartResult(process: self, adopted: adopted)
    }

    /// Whether the server has tables or transactions. Starts it if necessary, and writes nothing to its binlog.
    package func holdsData() async throws -> Bool {
        _ = try await start()
        return try await withSession(on: threads) { session in
            let tables = try session.query(
                """
                SELECT COUNT(*) FROM information_schema.TABLES WHERE TABLE_TYPE = 'BASE TABLE' AND TABLE_SCHEMA NOT IN \
                ('mysql', 'sys', 'performance_schema', 'information_schema')
                """
            ).scalar
            return try !DatabaseProbe.observe(session).position.isEmpty || tables != "0"
        }
    }

    /// The GTID state with which the server founds a cluster; nil if it is empty.
    package func heldTransactions() async throws -> GTIDState? {
        guard try await holdsData() else { return nil }
        return try await withSession(on: threads) { session in
            let seen = try DatabaseProbe.observe(session)
            if seen.position.isEmpty {
                // The server has data but an empty binlog. One transaction shows joining members that they lack data.
                try session.query("CREATE DATABASE IF NOT EXISTS mysql")
            }
            var held = try DatabaseProbe.observe(session).binlogState
            held.advance(to: GTIDState(seen.slavePosition.gtids))
            return held
        }
    }

    private func prepare() async throws {
        try await threads.runIfActive {
            switch UnmanagedMariaDBCheck.run(as: administration) {
            case .notRunning(let reason), .refused(let reason): throw ServerControlError.unresponsive(reason)
            case .answered(let found):
                if let complaint = UnmanagedMariaDBCheck.complaint(found, at: "\(administration.address)") {
                    throw ServerControlError.wrongState(complaint)
                }
            }
            let session = try SQLSession(administration)
            defer { session.close() }
            try session.query("SET GLOBAL server_id = \(number.rawValue)")
        }
    }

    package var errorLog: ErrorLogTailer? { nil }
    package var schemaFiles: UnsyncedSchemaFiles? { nil }
    package var binlog: BinlogDirectory? { nil }
    package var agentAccount: AgentAccount? { nil }

    /// An attached primary gets the default values, because its settings from before it was a replica are unknown.
    package var strictness: [ServerRoleRequirements.RequiredVariable] { ServerRoleRequirements.strictness }

    /// Scheduled events always run on an attached primary, unless its option file has `event_scheduler = DISABLED`.
    package var runsEvents: Bool { true }

    // An attached server cannot be copied: the agent can neither access its files nor shut it down.
    package func copySource(isPrimary: Bool) throws -> PhysicalCopyDonor.MariabackupSettings {
        throw Self.copiesUnsupported
    }
    package func copyReceiver() throws -> PhysicalCopyReceiver { throw Self.copiesUnsupported }
    package func check(_ copy: PhysicalCopyHeader) throws { throw Self.copiesUnsupported }
    package func makeRoom(for copy: PhysicalCopyHeader) throws { throw Self.copiesUnsupported }
    package func finishReplacing() throws { throw Self.copiesUnsupported }
    package func removeReplaced() throws {}

    private static let copiesUnsupported = ServerControlError.wrongState(
        "the agent copies only servers that it runs itself (database.managed = true). For this one, follow \"Replace a database by hand\" "
            + "in /usr/share/doc/wolfscale/docs/cluster/server.md")

    private func shell(_ command: String, key: String) async throws {
        try await threads.runIfActive { _ = try ChildProcess.shell(command, key: key) }
    }

    func fence() async throws {
        try await shell(fenceCommand, key: "database.fence_command")
        guard await !answers(threads) else {
            throw ServerControlError.wrongState(
                """
                database.fence_command succeeded, but the server still answers. Kill mariadbd by hand, and correct the \
                command so that it does
                """)
        }
    }

    /// An attached server is left running, because the agent does not own it.
    func stop() async throws {}
}

/// Checks that an attached server's settings keep confirmed writes safe. They are the administrator's, so the agent
/// changes nothing until they are correct.
package enum UnmanagedMariaDBCheck {
    /// The login succeeded. Lists every required setting, and whether it is met.
    case answered([MariaDBSettingRequirement])
    /// The connection failed or timed out; `database.start_command` may help.
    case notRunning(String)
    /// The server runs, but rejects the agent's account.
    case refused(String)

    /// Logs in and reads the server's settings. Blocks for a few seconds at most.
    package static func run(as administration: SQLConfiguration) -> Self {
        var configuration = administration
        configuration.connectTimeout = .seconds(3)
        configuration.readTimeout = .seconds(3)
        do throws(SQLError) {
            let session = try SQLSession(configuration)
            defer { session.close() }
            // `server_id` is not checked, because the agent sets it.
            return .answered(try MariaDBSettingRequirement.check(session))
        } catch {
            // Errors 2000 to 2999 come from the client library, and mean that no server answered.
            let isServer = error.errno > 0 && !(2_000..<3_000).contains(error.errno)
            return isServer
                ? .refused(
                    "\(error). Correct database.user and database.password (or database.password_file) in the configuration; "
                        + "the account needs all privileges on *.*")
                : .notRunning("\(error)")
        }
    }

    /// An error message with the unmet requirements and the option lines that fix them; nil if all are met.
    package static func complaint(_ requirements: [MariaDBSettingRequirement], at address: String) -> String? {
        let unmet = requirements.filter { !$0.isMet && $0.weight == .required }
        guard !unmet.isEmpty else { return nil }
        let list = unmet.map { "\n  \($0.sentence)" }.joined()
        return "the settings of the server at \(address) do not keep confirmed writes safe:\(list)\n"
            + "Put these lines under [mariadb] in its option file, restart it, and run `wolfscale validate`."
    }
}

extension MariaDBSettingRequirement {
    /// The requirement as one line of advice: `sync_binlog = 1   (it has 0: a power loss may …)`
    package var sentence: String {
        let has = found.map { $0.isEmpty ? "nothing" : $0 } ?? "no such variable"
        return "\(remedy)   (it has \(has): \(reason))"
    }
}
