import DataTransfer
import Foundation
import Glibc
import MariaDBClient
import Platform
import Synchronization

/// Runs the MariaDB client programs of an import, and writes their option files. Kills them when the import stops.
final class ImportSubprocesses: Sendable {
    private let state = Mutex((children: Set<pid_t>(), isEnded: false))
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
        try DurableFile.write(source, to: sourceOptions)
        try DurableFile.write(target, to: clusterOptions)
    }

    private func start(
        _ arguments: [String], input: BlockingFileDescriptor? = nil, output: BlockingFileDescriptor? = nil
    ) throws -> pid_t {
        guard let program = arguments.first.flatMap({ Self.find($0) }) else {
            throw DataTransferError(
                "\(arguments[0]) is missing on this host. Install the package mariadb-client on all members")
        }
        let child = try ChildProcess.spawn([program] + arguments.dropFirst(), log: log, input: input, output: output)
        if state.withLock({ !$0.isEnded && $0.children.insert(child).inserted }) { return child }
        ChildProcess.killAndReap(child)
        throw CancellationError()
    }

    /// Starts a program, and returns the pipe from its standard output.
    func startReading(_ arguments: [String]) throws -> (pid_t, BlockingFileDescriptor) {
        let (output, writer) = try BlockingFileDescriptor.pipe()
        defer { writer.close() }
        return (try start(arguments, output: writer), output)
    }

    func wait(for child: pid_t) -> Int32? {
        defer { _ = state.withLock { $0.children.remove(child) } }
        return ChildProcess.wait(for: child)
    }

    func end(_ child: pid_t) {
        kill(child, SIGKILL)
        _ = wait(for: child)
    }

    /// Kills all programs, and prevents new ones. May be called from any thread.
    func endAll() {
        state.withLock { state in
            state.isEnded = true
            for child in state.children { kill(child, SIGKILL) }
        }
    }

    // MARK: Dumps

    /// Starts a `mariadb` client on the cluster, and returns the pipe to its standard input.
    func startClient() throws -> (pid_t, input: BlockingFileDescriptor) {
        let (reader, input) = try BlockingFileDescriptor.pipe()
        defer { reader.close() }
        // Without `--binary-mode`, the client drops the carriage return before a line feed, even inside a name.
        let command: [String] = [
            "mariadb", "--defaults-file=" + clusterOptions, "--binary-mode",
            "--init-command=\(DataCopySessionSettings.definitions)",
        ]
        do { return (try start(command, input: reader), input) } catch {
            input.close()
            throw error
        }
    }

    /// Writes an option file for `mariadb-dump`, because thousands of table names do not fit on a command line.
    func dumpOptions(_ name: String, leavingOut tables: [String], leavingOutRows: [String]) throws -> String {
        let file = "\(directory)/\(name).cnf"
        let lines =
            ["!include \(sourceOptions)", "[mariadb-dump]"] + tables.map { "ignore-table=\($0.quotedForOptionFile)" }
            + leavingOutRows.map { "ignore-table-data=\($0.quotedForOptionFile)" } + [""]
        try DurableFile.write(lines.joined(separator: "\n"), to: file)
        return "--defaults-file=" + file
    }

    func finish(_ children: [pid_t]) throws {
        guard children.map({ wait(for: $0) }).allSatisfy({ $0 == 0 }) else {
            throw DataTransferError("the copy failed: \(lastError)")
        }
    }

    /// The programs' last error, without the row values that it may quote.
    var lastError: String {
        let text: String = ChildProcess.lastError(in: log)
        let errno: UInt32? = text.firstMatch(of: /ERROR (\d+)/).flatMap { UInt32($0.1) }
        return SQLErrorRedactor.withoutLiterals(text, errno: errno ?? 0)
    }

    /// Checks that the client programs are installed. Releases before 10.11 lack options that an import needs.
    static func check() throws {
        let advice = "Install the package mariadb-client, release 10.11 or later, on all members"
        for name in ["mariadb", "mariadb-binlog", "mariadb-dump"] where find(name) == nil {
            throw DataTransferError("\(name) is missing on the leader's host. \(advice)")
        }
        let text = try ChildProcess.capture([find("mariadb-dump") ?? "", "--version"], includesErrors: false).text
        guard let match = text.firstMatch(of: /([0-9]+)\.([0-9]+)\.[0-9]+-MariaDB/), let major = Int(match.1),
            let minor = Int(match.2), (major, minor) >= (10, 11)
        else {
            throw DataTransferError("mariadb-dump on the leader's host is too old. \(advice)")
        }
    }

    private static func find(_ program: String) -> String? { MariaDBExecutable.find(program, fallback: ["/usr/bin"]) }
}

extension String {
    /// The string as a value in an option file. Without quotes, `#` would begin a comment.
    var quotedForOptionFile: String {
        let escapes: [Unicode.Scalar: String] = ["\\": "\\\\", "\"": "\\\"", "\n": "\\n", "\r": "\\r"]
        return "\"" + unicodeScalars.map { escapes[$0] ?? String($0) }.joined() + "\""
    }
}
