import ClusterCore
import DataTransfer
import Foundation
import Logging
import MariaDBClient
import NIOPosix
import Platform
import Probes

/// An existing server that somebody else set up (`database.managed = false`): fenced and started by the configured commands, which
/// run through `/bin/sh`. Its settings are the administrator's; they are checked before anything is done with it.
package struct AttachedServer: DatabaseServer {
    package let administration: SQLConfiguration
    /// Becomes its server id: Snowflake ids, GTIDs and the refill of its own transactions rest on it.
    let number: NodeNumber
    let startCommand: String
    let fenceCommand: String
    let logger: Logger
    let threads: NIOThreadPool

    package func start() async throws -> StartedServer {
        let adopted = await answers(threads)
        if !adopted {
            logger.info("starting the database", metadata: ["command": "\(startCommand)"])
            try await shell(startCommand, key: "database.start_command")
            let deadline = ContinuousClock.now + .seconds(120)
            while await !answers(threads) {
                guard ContinuousClock.now < deadline else {
                    throw ControlError.unresponsive(
                        "database.start_command succeeded, but \(administration.address) did not answer within 120 s")
                }
                try await Task.sleep(for: .milliseconds(100))
            }
        }
        try await prepare()
        return StartedServer(process: AttachedProcess(server: self), adopted: adopted)
    }

    /// What it holds before it is in a cluster; nil when it is empty. Starts it if it does not run.
    package func heldTransactions() async throws -> GTIDState? {
        _ = try await start()
        let administration = administration
        return try await threads.runIfActive {
            let session = try SQLSession(administration)
            defer { session.close() }
            let tables = try session.query(
                """
                SELECT COUNT(*) FROM information_schema.TABLES WHERE TABLE_TYPE = 'BASE TABLE' AND TABLE_SCHEMA NOT IN \
                ('mysql', 'sys', 'performance_schema', 'information_schema')
                """
            ).scalar
            let seen = try DatabaseProbe.observe(session)
            if seen.position.isEmpty {
                if tables == "0" { return nil }
                // Its binary log is new. Members that join are told from the data by a transaction, so there must be one.
                try session.query("CREATE DATABASE IF NOT EXISTS mysql")
            }
            var held = try DatabaseProbe.observe(session).binlogState
            held.advance(to: GTIDState(seen.slavePosition.gtids))
            return held
        }
    }

    private func prepare() async throws {
        let (administration, number) = (administration, number)
        try await threads.runIfActive {
            switch AttachedServerCheck(administration: administration).run() {
            case .notRunning(let reason), .refused(let reason): throw ControlError.unresponsive(reason)
            case .answered(let found):
                if let complaint = AttachedServerCheck.complaint(found, at: "\(administration.address)") {
                    throw ControlError.wrongState(complaint)
                }
            }
            let session = try SQLSession(administration)
            defer { session.close() }
            try session.query("SET GLOBAL server_id = \(number)")
        }
    }

    package func exportOrphans(after position: String, to directory: String) async throws {
        throw ControlError.wrongState(
            "the binlog of an attached server is not read by the agent; look at it with: mariadb-binlog "
                + "--start-position='\(position)' BINLOG…")
    }

    package var errorLog: ErrorLog? { nil }
    package var schemaFiles: SchemaFiles? { nil }
    package var dataDirectory: String? { nil }

    /// The files are not the agent's to look at, so nothing is known to be safe.
    package func holdsBinlog(file: String, endingWith end: [UInt8], at offset: UInt64) async -> Bool { false }
    package func binlogEnd() -> BinlogPlace? { nil }
    package func ownTransactions(of server: UInt32, since place: BinlogPlace) -> BinlogPlace.OwnTransactions? { nil }
    package func transactions(since place: BinlogPlace) -> Set<GTID>? { nil }

    /// Nobody knows what it was before it became a replica.
    package var acceptance: [DatabaseRules.Setting] { DatabaseRules.acceptance }

    /// `event_scheduler = DISABLED` in its option file keeps them from running.
    package var runsEvents: Bool { true }

    package func keepAccount(_ session: SQLSession) throws(SQLError) {}

    // The agent has no access to the server's files, and does not stop it in order.
    package func copySource(isPrimary: Bool) throws -> CopyDonor.Source { throw Self.copiesByHand }
    package func copyReceiver() throws -> CopyReceiver { throw Self.copiesByHand }
    package func check(_ copy: CopyBeginning) throws { throw Self.copiesByHand }
    package func makeRoom(for copy: CopyBeginning) throws { throw Self.copiesByHand }
    package func finishReplacing() throws { throw Self.copiesByHand }
    package func removeReplaced() throws {}

    private static let copiesByHand = ControlError.wrongState(
        "the agent copies only servers that it runs itself (database.managed = true). For this one, follow \"Replace a database by hand\" "
            + "in /usr/share/doc/wolfscale/docs/maintain.md")

    func shell(_ command: String, key: String) async throws {
        try await threads.runIfActive { _ = try ChildProcess.shell(command, key: key) }
    }
}

/// Known by its answers alone; the monitor notices its end.
private struct AttachedProcess: RunningServer {
    let server: AttachedServer

    func fence() async throws {
        try await server.shell(server.fenceCommand, key: "database.fence_command")
        guard await !server.answers(server.threads) else {
            throw ControlError.wrongState("database.fence_command succeeded, but the server still answers")
        }
    }

    /// Left running: it was not the agent that set it up.
    func stop() async throws {}

    func waitUntilEnded() async {
        do { while true { try await Task.sleep(for: .seconds(3_600)) } } catch { return }
    }
}
