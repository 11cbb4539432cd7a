import Backups
import ClusterCore
import Foundation
import Glibc
import Keeper
import NodeRuntime

/// Starts a server on an empty database with the settings that another one is about to get, as the user that will run it. So whatever
/// keeps it from starting is known before the old server is stopped: a plugin that is not loaded, a key file that the user may not read.
struct TrialStart {
    let settings: [String]
    /// The OS user of the agent; nil: this one.
    let owner: String?
    /// Made and removed here.
    let folder: String

    private static let patience = Duration.seconds(120)

    /// - Returns: what keeps the server from starting; nil if it starts.
    func obstacle() throws -> String? {
        let files = FileManager.default
        defer {
            do { try files.removeItem(atPath: folder) } catch {
                FileHandle.standardError.write(Data("cannot remove \(folder): \(error.localizedDescription)\n".utf8))
            }
        }
        let paths = ServerPaths(dataDirectory: folder)
        try DurableFile.makeDirectory(paths.temporary)
        let user = geteuid() == 0 ? owner ?? "root" : nil
        let options = ServerOptions(
            paths: paths, number: NodeNumber(1), host: "127.0.0.1", port: try PortProbe.freePort(),
            // The server says in its language that it is ready.
            extra: ScratchOptions.make(from: settings) + ["lc_messages=en_US"], user: user)
        try giveToOwner()
        do {
            try DataDirectoryInstaller(
                directory: paths.data, temporary: paths.temporary, log: paths.errorLog, options: options
            ).run()
        } catch { return "a new database cannot be made with its settings: \(error)" }
        try DurableFile.write(options.render(), to: paths.optionFile)
        try DurableFile.write("SELECT 1;\n", to: paths.initFile)
        try giveToOwner()
        let server = try ChildProcess.spawn([try ManagedServer.find("mariadbd"), paths.marker], log: paths.errorLog)
        var hasEnded = false
        defer {
            if !hasEnded {
                kill(server, SIGKILL)
                _ = ChildProcess.wait(for: server)
            }
        }
        let deadline = ContinuousClock.now + Self.patience
        while ContinuousClock.now < deadline {
            let log = files.contents(atPath: paths.errorLog).map { String(decoding: $0, as: UTF8.self) } ?? ""
            if log.contains("ready for connections") { return nil }
            if ChildProcess.wait(for: server, within: .zero) != nil {
                hasEnded = true
                let log = files.contents(atPath: paths.errorLog).map { String(decoding: $0, as: UTF8.self) } ?? ""
                return Self.reason(log, user)
            }
            usleep(50_000)
        }
        return "a server with its settings does not start within \(Self.patience)"
    }

    private func giveToOwner() throws {
        guard let owner, geteuid() == 0 else { return }
        try ManagedServer.run("/bin/chown", ["-R", "\(owner):", folder])
    }

    private static func reason(_ log: String, _ user: String?) -> String {
        let errors = log.split(separator: "\n").filter { $0.contains("[ERROR]") }
        let texts = errors.prefix(2).map { line in
            line.range(of: "[ERROR] ").map { String(line[$0.upperBound...]) } ?? String(line)
        }
        let reason = texts.isEmpty ? "it printed no error" : texts.joined(separator: "; ")
        return
            "with its present settings, a server that \(user ?? "this user") runs does not start: \(reason). Correct them in its option "
            + "file, restart it, and run this command again"
    }
}
