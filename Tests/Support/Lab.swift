import Foundation
import Glibc

/// Something the lab expected did not come true.
public struct LabError: Error, CustomStringConvertible {
    public var description: String
    public init(_ description: String) { self.description = description }
}

/// Where things are on this machine.
public enum Lab {
    /// The root folder of the source tree.
    public static let repository: String =
        URL(filePath: #filePath).deletingLastPathComponent().deletingLastPathComponent().deletingLastPathComponent()
        .path

    /// The agent's executable: `WOLFSCALE_BINARY`, or beside the program that runs now.
    public static var agent: String {
        if let path = ProcessInfo.processInfo.environment["WOLFSCALE_BINARY"] { return path }
        let here = URL(fileURLWithPath: "/proc/self/exe").resolvingSymlinksInPath().deletingLastPathComponent().path
        for path in [here + "/wolfscale", here + "/../wolfscale"]
        where FileManager.default.isExecutableFile(atPath: path) {
            return path
        }
        return FileManager.default.currentDirectoryPath + "/.build/debug/wolfscale"
    }

    /// The Python that has the clients' packages.
    public static let python = ProcessInfo.processInfo.environment["WOLFSCALE_PYTHON"] ?? "python3"

    /// Where servers keep their files: `WOLFSCALE_LAB_DIR`, which `scripts/test.sh` puts on a tmpfs, or `/tmp`.
    static let directory = ProcessInfo.processInfo.environment["WOLFSCALE_LAB_DIR"] ?? "/tmp"

    /// A `PATH` in which `mariadb-install-db` copies a prepared data directory.
    public static let pathWithTemplates =
        repository + "/Tests/Support/bin:" + (ProcessInfo.processInfo.environment["PATH"] ?? "/usr/sbin:/usr/bin")

    /// Creates a private folder. Its name is short, because the path of a socket is limited to 103 bytes.
    public static func makeFolder(_ name: String) throws -> String {
        var path = Array("\(directory)/wolfscale-\(name)-XXXXXX".utf8CString)
        guard
            let made = path.withUnsafeMutableBufferPointer({
                $0.baseAddress.flatMap(mkdtemp).map { String(cString: $0) }
            })
        else { throw LabError("cannot create a folder in \(directory): \(String(cString: strerror(errno)))") }
        return made
    }

    /// The folder with a host's MariaDB programs, for clusters of several releases: `WOLFSCALE_LAB_PROGRAMS` holds `HOST=FOLDER,…`.
    static func programs(of host: String) -> String? {
        let entries = ProcessInfo.processInfo.environment["WOLFSCALE_LAB_PROGRAMS"]?.split(separator: ",") ?? []
        return entries.first { $0.hasPrefix("\(host)=") }.map { String($0.dropFirst(host.count + 1)) }
    }

    /// The first `mariadbd` in `PATH`, which is also the one that an agent starts.
    public static let server: String = (try? MariaDBServer.find("mariadbd")) ?? "/usr/sbin/mariadbd"

    static func server(of host: String) -> String { programs(of: host).map { $0 + "/mariadbd" } ?? server }

    /// Prints a line without buffering, so that it survives a crash of the test.
    public static func tell(_ text: String) { FileHandle.standardError.write(Data("lab: \(text)\n".utf8)) }

    /// Prints the logs and the status of all agents and servers whose files are in `folder`. Call it while they still run.
    public static func printDiagnostics(of folder: String) {
        let script: String = repository + "/scripts/lib/diagnose.sh"
        do {
            tell("diagnostics\n" + (try run(script, [folder], expecting: nil, within: .seconds(120)).output))
        } catch {
            tell("cannot print the logs in \(folder): \(error)")
        }
    }

    /// Returns what `condition` gives as soon as it gives something; it may throw meanwhile.
    ///
    /// - Parameter limit: Long, since it only matters for a test that fails: any process of a busy machine may stand still for many
    ///   seconds.
    public static func eventually<T>(
        _ what: String, within limit: Duration = .seconds(120), every interval: Duration = .milliseconds(20),
        _ condition: () throws -> T?
    ) throws -> T {
        let deadline = ContinuousClock.now + limit
        var last = "not yet"
        while true {
            do {
                if let value = try condition() { return value }
                last = "not yet"
            } catch { last = "\(error)" }
            guard ContinuousClock.now < deadline else { throw LabError("\(what): not within \(limit) (\(last))") }
            usleep(useconds_t(interval / .microseconds(1)))
        }
    }

    public static func eventually(
        _ what: String, within limit: Duration = .seconds(120), every interval: Duration = .milliseconds(20),
        _ condition: () throws -> Bool
    ) throws {
        _ = try eventually(what, within: limit, every: interval) { try condition() ? true : nil } as Bool
    }

    /// Makes a data directory.
    public static func installDatabase(at directory: String, _ options: [String]) throws {
        // A server that starts deletes the temporary tables in its `tmpdir`, those of other servers too.
        let temporary = try makeFolder("install")
        defer { try? FileManager.default.removeItem(atPath: temporary) }
        try run(
            "mariadb-install-db",
            ["--no-defaults", "--datadir=\(directory)", "--tmpdir=\(temporary)", "--skip-test-db"] + options,
            environment: ["PATH": pathWithTemplates])
    }

    /// Creates or replaces an executable file. Another process writes it: if a thread forked while this one had the file open, running it
    /// would fail with ETXTBSY.
    public static func writeScript(_ text: String, to path: String) throws {
        try run("sh", ["-c", #"install -m 755 /dev/stdin "$0.new" && mv "$0.new" "$0""#, path], input: text)
    }

    /// Runs a program to its end.
    ///
    /// - Parameter limit: After it, the program is killed, and the error says what it had printed.
    /// - Returns: what it printed on both outputs.
    @discardableResult
    public static func run(
        _ program: String, _ arguments: [String] = [], input: String? = nil, environment: [String: String] = [:],
        expecting status: Int32? = 0, within limit: Duration? = nil
    ) throws -> (status: Int32, output: String) {
        let folder = try makeFolder("run")
        defer { try? FileManager.default.removeItem(atPath: folder) }
        if let input { try input.write(toFile: folder + "/input", atomically: false, encoding: .utf8) }
        let process = try Child(
            [program] + arguments, environment: environment, input: input == nil ? nil : folder + "/input",
            output: .file(folder + "/output"))
        if let limit, !process.ends(within: limit) { process.endGroup() }
        let found = process.wait()
        let text = String(decoding: FileManager.default.contents(atPath: folder + "/output") ?? Data(), as: UTF8.self)
        if let status, found != status {
            throw LabError("\(program) \(arguments.joined(separator: " ")): exit \(found): \(text)")
        }
        return (found, text)
    }
}
