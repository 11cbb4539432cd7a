import Config
import Foundation
import MariaDBServer
import Platform
import Synchronization

/// A temporary agent and database in their own folder, removed on exit and on SIGINT, SIGTERM or SIGHUP.
package final class ScratchRestoreServer: Sendable {
    let folder: String
    private let agent = Mutex<pid_t?>(nil)
    /// The caller's additional cleanup after a signal.
    private let cleanUp = Mutex<@Sendable () -> Void>({})
    private let isInterrupted = Atomic(false)

    /// - Parameter folder: The parent folder of scratch servers. Leftovers of killed commands are removed from it.
    package init(in folder: String) throws(CLIError) {
        // The path must be absolute, because the scratch agent may have another working directory.
        let folder = URL(fileURLWithPath: folder).standardizedFileURL.path
        if !FileManager.default.fileExists(atPath: folder) {
            try DurableFile.makeDirectory(folder)
            // The agent's user needs access too, for its scheduled trial restores.
            DurableFile.giveToOwnerOfFolder(folder)
        }
        Self.removeLeftovers(in: folder)
        let own = "\(folder)/\(getpid())"
        guard !FileManager.default.fileExists(atPath: own) else {
            throw CLIError("\(own) exists; move it away, or name another folder")
        }
        try DurableFile.makeDirectory(own)
        try DurableFile.write("", to: own + Self.marker)
        self.folder = own
        // Signals are handled on another thread, because the command may be blocked on a subprocess or a query.
        for number in [SIGINT, SIGTERM, SIGHUP] {
            SignalTrap.install([number]) { [self] in
                isInterrupted.store(true, ordering: .releasing)
                cleanUp.withLock { $0 }()
                removeAll()
                exit(128 + number)
            }
        }
    }

    /// Only folders with this file are ever removed as leftovers.
    private static let marker = "/.wolfscale-scratch"

    package func whenInterrupted(_ body: @escaping @Sendable () -> Void) { cleanUp.withLock { $0 = body } }

    private static func removeLeftovers(in folder: String) {
        for name in (try? FileManager.default.contentsOfDirectory(atPath: folder)) ?? [] {
            guard let command = pid_t(name), command == getpid() || (kill(command, 0) != 0 && errno == ESRCH) else {
                continue
            }
            let old = folder + "/" + name
            // The administrator may have named a folder that holds other things, such as `2026`.
            guard FileManager.default.fileExists(atPath: old + Self.marker) else { continue }
            let agent = MariaDBProcess.adopt(pidFile: old + "/agent.pid", marker: old + "/wolfscale.toml")
            let database = MariaDBProcess.adopt(
                pidFile: MariaDBPaths(dataDirectory: old).pidFile, marker: MariaDBPaths(dataDirectory: old).marker)
            // The agent is killed first, or it would restart the database.
            for process in [agent, database].compactMap({ $0 }) {
                process.signal(SIGKILL)
                let deadline = ContinuousClock.now + .seconds(10)
                while process.isRunning, ContinuousClock.now < deadline { usleep(10_000) }
            }
            do { try FileManager.default.removeItem(atPath: old) } catch {
                FileHandle.standardError.write(
                    Data(
                        """
                        cannot remove \(old): \(error.readableReason). It is left from an earlier restore; \
                        remove it by hand\n
                        """.utf8))
            }
        }
    }

    /// Starts an agent with the configuration file in the scratch folder.
    func start() throws -> pid_t {
        try agent.withLock { agent in
            let arguments = [AgentVersion.executable, "start", "--config", folder + "/wolfscale.toml"]
            let started = try ChildProcess.spawn(arguments, log: folder + "/agent.log")
            agent = started
            try DurableFile.write("\(started)", to: folder + "/agent.pid")
            return started
        }
    }

    /// Stops the scratch agent and its server, and deletes the folder.
    package func remove() {
        removeAll()
        // After a signal, the command must wait here until the signal handler has cleaned up and exits the process.
        while isInterrupted.load(ordering: .acquiring) { sleep(1) }
    }

    /// Stops the scratch agent and its server, so that the data directory can be used elsewhere.
    func stop() throws {
        guard let running = agent.withLock({ $0.take() }) else { return }
        kill(running, SIGTERM)
        let paths: MariaDBPaths = MariaDBPaths(dataDirectory: folder)
        guard ChildProcess.wait(for: running) == 0,
            !MariaDBProcess.isRunning(pidFile: paths.pidFile, marker: paths.marker)
        else {
            throw CLIError(
                """
                the restored server did not stop: \(ChildProcess.lastError(in: folder + "/agent.log")). End any \
                mariadbd that still uses \(folder), and run the command again
                """)
        }
    }

    private func removeAll() {
        agent.withLock { agent in
            if let running = agent.take() {
                kill(running, SIGTERM)
                if ChildProcess.wait(for: running, within: .seconds(60)) == nil { ChildProcess.killAndReap(running) }
            }
            deleteFolder()
        }
    }

    private func deleteFolder() {
        let files = FileManager.default
        var failure: (any Error)?
        // Deleting is retried, because an interrupted command may still be writing into the folder.
        for _ in 0..<10 where files.fileExists(atPath: folder) {
            do { try files.removeItem(atPath: folder) } catch { failure = error }
        }
        guard files.fileExists(atPath: folder), let failure else { return }
        let text = "cannot remove \(folder): \(failure.readableReason). Remove it by hand\n"
        FileHandle.standardError.write(Data(text.utf8))
    }
}
