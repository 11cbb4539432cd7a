import DataTransfer
import Foundation
import Glibc
import MariaDBClient
import MariaDBServer
import Platform
import Synchronization

/// Runs the MariaDB client programs of an import, and writes their option files. Kills them when the import stops.
final class ImportPrograms: Sendable {
    private let children = ChildList()
    let directory: String
    let sourceOptions: String
    let clusterOptions: String
    let log: String

    /// - Parameter directory: The directory for option files and logs. Its old content is deleted.
    init(directory: String, source: String, cluster: SQLConfiguration) throws {
        self.directory = directory
        sourceOptions = directory + "/source.cnf"
        clusterOptions = directory + "/cluster.cnf"
        log = directory + "/programs.log"
        if FileManager.default.fileExists(atPath: directory) { try FileManager.default.removeItem(atPath: directory) }
        try DurableFile.makeDirectory(directory)
        let place =
            switch cluster.address {
            case .unix(let path): "socket=\(path)"
            case .tcp(let host, let port): "host=\(host)\nport=\(port)\nprotocol=tcp"
            }
        let target = """
            [client]
            \(place)
            user="\(cluster.user)"
            password="\(cluster.password ?? "")"
            max-allowed-packet=1G

            """
        try Self.write(source, to: sourceOptions)
        try Self.write(target, to: clusterOptions)
    }

    private static func write(_ text: String, to path: String) throws(ImportError) {
        do { try DurableFile.write(text, to: path) } catch { throw ImportError("\(error)") }
    }

    func start(_ arguments: [String], input: Descriptor? = nil, output: Descriptor? = nil) throws -> pid_t {
        guard let program = arguments.first.flatMap({ Self.find($0) }) else {
            throw ImportError(
                "\(arguments[0]) is missing on this host. Install the package mariadb-client on all members")
        }
        let child = try ChildProcess.spawn([program] + arguments.dropFirst(), log: log, input: input, output: output)
        try children.add(child)
        return child
    }

    func wait(for child: pid_t) -> Int32? {
        defer { children.remove(child) }
        return ChildProcess.wait(for: child)
    }

    func end(_ child: pid_t) {
        kill(child, SIGKILL)
        _ = wait(for: child)
    }

    func endAll() { children.endAll() }

    // MARK: Dumps

    func startClient(input: Descriptor) throws -> pid_t {
        try start(["mariadb", "--defaults-file=" + clusterOptions], input: input)
    }

    /// Writes an option file for `mariadb-dump`, because thousands of table names do not fit on a command line.
    func dumpOptions(_ name: String, leavingOut tables: [String], leavingOutRows: [String]) throws -> String {
        let file = "\(directory)/\(name).cnf"
        // Without quotes, `#` would begin a comment.
        func option(_ name: String, _ table: String) -> String {
            "\(name)=\"\(table.replacing("\\", with: "\\\\").replacing("\"", with: "\\\""))\""
        }
        let lines =
            ["!include \(sourceOptions)", "[mariadb-dump]"] + tables.map { option("ignore-table", $0) }
            + leavingOutRows.map { option("ignore-table-data", $0) } + [""]
        try Self.write(lines.joined(separator: "\n"), to: file)
        return "--defaults-file=" + file
    }

    func finish(_ children: [pid_t]) throws {
        guard children.map({ wait(for: $0) }).allSatisfy({ $0 == 0 }) else {
            throw ImportError("the copy failed: \(lastError)")
        }
    }

    var lastError: String { CopyDonor.lastError(log) }

    /// Checks that the client programs are installed. Releases before 10.11 lack options that an import needs.
    static func check() throws {
        let advice = "Install the package mariadb-client, release 10.11 or later, on all members"
        for name in ["mariadb", "mariadb-binlog", "mariadb-dump"] where find(name) == nil {
            throw ImportError("\(name) is missing on the leader's host. \(advice)")
        }
        let (output, input) = try Descriptor.pipe()
        defer { output.close() }
        let child = try ChildProcess.spawn([find("mariadb-dump") ?? "", "--version"], log: "/dev/null", output: input)
        input.close()
        let text = String(decoding: try output.read(upTo: 1_000), as: UTF8.self)
        _ = ChildProcess.wait(for: child)
        guard let match = text.firstMatch(of: /([0-9]+)\.([0-9]+)\.[0-9]+-MariaDB/), let major = Int(match.1),
            let minor = Int(match.2), (major, minor) >= (10, 11)
        else {
            throw ImportError("mariadb-dump on the leader's host is too old. \(advice)")
        }
    }

    static func find(_ program: String) -> String? {
        let path = ProcessInfo.processInfo.environment["PATH"] ?? ""
        return (path.split(separator: ":").map(String.init) + ["/usr/bin"]).map { "\($0)/\(program)" }.first {
            FileManager.default.isExecutableFile(atPath: $0)
        }
    }
}

/// Running children. Whoever stops the work ends them, from another thread.
final class ChildList: Sendable {
    private struct State {
        var children: Set<pid_t> = []
        var isEnded = false
    }

    private let state = Mutex(State())

    func add(_ child: pid_t) throws {
        try state.withLock { state in
            guard !state.isEnded else {
                kill(child, SIGKILL)
                _ = ChildProcess.wait(for: child)
                throw CancellationError()
            }
            state.children.insert(child)
        }
    }

    func remove(_ child: pid_t) { _ = state.withLock { $0.children.remove(child) } }

    func endAll() {
        state.withLock { state in
            state.isEnded = true
            for child in state.children { kill(child, SIGKILL) }
        }
    }
}
