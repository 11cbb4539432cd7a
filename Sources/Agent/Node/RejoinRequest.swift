import Foundation
import Glibc
import Platform
import ReplicatedLog

/// Makes an agent whose state is outdated start over as its own replacement. (Decision 74)
///
/// The request is a file in the data directory, so it survives a crash at any step.
struct RejoinRequest: Codable, Sendable {
    /// The `host:port` of the other members.
    let addresses: [String]

    /// What describes the old member's operations. Certificates, tokens and exports of orphans stay.
    private static let outdatedFiles: [String] = ["resync.json", "resync-tables.json", "drill.json", "drill.snapshot"]

    private static func path(in directory: AgentDataDirectory) -> String { directory.path + "/rejoin.json" }

    func save(in directory: AgentDataDirectory) throws {
        try DurableFile.write(Array(try JSONEncoder().encode(self)), to: Self.path(in: directory))
    }

    /// Deletes the outdated state if a request is pending, and returns that request.
    static func begin(in directory: AgentDataDirectory) throws -> RejoinRequest? {
        guard let data = FileManager.default.contents(atPath: path(in: directory)) else { return nil }
        let request: RejoinRequest = try JSONDecoder().decode(RejoinRequest.self, from: data)
        for name in outdatedFiles { try DurableFile.remove("\(directory.path)/\(name)") }
        // The folders stay, because they may be links or mount points.
        for folder in [directory.wal, directory.state] {
            for name in try FileManager.default.contentsOfDirectory(atPath: folder) where name != "lost+found" {
                try DurableFile.remove("\(folder)/\(name)")
            }
        }
        return request
    }

    func finish(in directory: AgentDataDirectory) throws { try DurableFile.remove(Self.path(in: directory)) }

    /// Runs this program again in the same process, so that the rejoin needs no service manager.
    static func restartProcess() throws -> Never {
        // The new program inherits open descriptors, ignored signals and the signal mask.
        for name in try FileManager.default.contentsOfDirectory(atPath: "/proc/self/fd") {
            if let descriptor = Int32(name), descriptor > STDERR_FILENO { _ = fcntl(descriptor, F_SETFD, FD_CLOEXEC) }
        }
        for number in [SIGTERM, SIGINT] { signal(number, SIG_DFL) }
        var none: sigset_t = sigset_t()
        sigemptyset(&none)
        pthread_sigmask(SIG_SETMASK, &none, nil)
        // Under the link's own name, the process would be called `exe`.
        let program: String =
            (try? FileManager.default.destinationOfSymbolicLink(atPath: AgentVersion.executable))
            .flatMap { AgentVersion.launcher == nil && access($0, X_OK) == 0 ? $0 : nil } ?? AgentVersion.executable
        execv(program, CommandLine.arguments.map { strdup($0) } + [nil])
        throw AgentError("cannot restart \(program) (\(String(cString: strerror(errno)))); start the agent again")
    }
}
