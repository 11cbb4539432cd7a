import Config
import Foundation
import MariaDBServer
import Platform
import Synchronization

/// A node of its own in a folder of its own, for as long as a command runs. Ctrl-C, SIGTERM and a lost terminal end it, too.
package final class ScratchServer: Sendable {
    let folder: String
    private let agent = Mutex<pid_t?>(nil)
    private let signals = Mutex<[any DispatchSourceSignal]>([])
    /// What else there is to tidy up after an interruption.
    private let cleanUp = Mutex<@Sendable () -> Void>({})
    private let isInterrupted = Atomic(false)

    /// - Parameter folder: Of all scratch servers of one kind. Removes what killed commands have left there.
    package init(in folder: String) throws(CommandFailure) {
        // The agent there may have another working directory.
        let folder = URL(fileURLWithPath: folder).standardizedFileURL.path
        if !FileManager.default.fileExists(atPath: folder) {
            try DurableFile.makeDirectory(folder)
            // The agent's own trials use the folder too.
            DurableFile.giveToOwnerOfFolder(folder)
        }
        Self.removeLeftovers(in: folder)
        let own = "\(folder)/\(getpid())"
        guard !FileManager.default.fileExists(atPath: own) else {
            throw CommandFailure("\(own) exists; move it away, or name another folder")
        }
        try DurableFile.makeDirectory(own)
        try DurableFile.write("", to: own + Self.marker)
        self.folder = own
        // The command may wait for a program or for the database, so it cannot clean up itself.
        signals.withLock { signals in
            signals = [SIGINT, SIGTERM, SIGHUP].map { number in
                signal(number, SIG_IGN)
                let source = DispatchSource.makeSignalSource(signal: number, queue: .global())
                source.setEventHandler { [self] in
                    isInterrupted.store(true, ordering: .releasing)
                    cleanUp.withLock { $0 }()
                    removeAll()
                    exit(128 + number)
                }
                source.resume()
                return source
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
            let agent = ServerProcess.adopt(pidFile: old + "/agent.pid", marker: old + "/wolfscale.toml")
            let database = ServerProcess.adopt(
                pidFile: ServerPaths(dataDirectory: old).pidFile, marker: ServerPaths(dataDirectory: old).marker)
            // The agent first: it would start the database again.
            for process in [agent, database].compactMap({ $0 }) {
                process.signal(SIGKILL)
                let deadline = ContinuousClock.now + .seconds(10)
                while process.isRunning, ContinuousClock.now < deadline { usleep(10_000) }
            }
            do { try FileManager.default.removeItem(atPath: old) } catch {
                FileHandle.standardError.write(Data("cannot remove \(old): \(error.localizedDescription)\n".utf8))
            }
        }
    }

    /// Starts an agent with the configuration that lies in the folder.
    func start() throws -> pid_t {
        try agent.withLock { agent in
            let arguments = [AgentVersion.executable, "start", "--config", folder + "/wolfscale.toml"]
            let started = try ChildProcess.spawn(arguments, log: folder + "/agent.log")
            agent = started
            try DurableFile.write("\(started)", to: folder + "/agent.pid")
            return started
        }
    }

    /// Ends the agent, and its server with it, and deletes the folder.
    package func remove() {
        removeAll()
        // The command notices the end of the agent, and comes here as well. Whoever tidies up ends it.
        while isInterrupted.load(ordering: .acquiring) { sleep(1) }
    }

    private func removeAll() {
        agent.withLock { agent in
            if let running = agent.take() {
                kill(running, SIGTERM)
                if ChildProcess.wait(for: running, within: .seconds(60)) == nil {
                    kill(running, SIGKILL)
                    _ = ChildProcess.wait(for: running)
                }
            }
            deleteFolder()
        }
    }

    private func deleteFolder() {
        let files = FileManager.default
        var failure: (any Error)?
        // The command may be writing into it until it ends.
        for _ in 0..<10 where files.fileExists(atPath: folder) {
            do { try files.removeItem(atPath: folder) } catch { failure = error }
        }
        guard files.fileExists(atPath: folder), let failure else { return }
        let text = "cannot remove \(folder): \(failure.localizedDescription). Remove it by hand\n"
        FileHandle.standardError.write(Data(text.utf8))
    }
}
