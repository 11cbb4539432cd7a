import Foundation
import Glibc
import MariaDBClient

/// A server without an agent, as its administrator runs it: with an option file, in a folder of its own.
public final class OrdinaryServer {
    public let socket: String
    public let port: Int
    private let process: Child

    /// - Parameters:
    ///   - options: lines of the option file, beside those that say where things are.
    ///   - installs: whether it begins without data; else they are in `folder/data`.
    public init(_ folder: String, port: Int? = nil, options: [String] = [], installs: Bool = false) throws {
        socket = folder + "/server.sock"
        self.port = try port ?? FreePort.take()
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
        if installs {
            try Lab.installDatabase(at: folder + "/data", ["--auth-root-authentication-method=socket"])
        }
        let places = [
            "datadir=\(folder)/data", "socket=\(socket)", "pid_file=\(folder)/server.pid", "tmpdir=\(folder)",
            "log_error=\(folder)/error.log", "port=\(self.port)", "bind_address=127.0.0.1",
        ]
        try (["[mariadbd]"] + places + options).joined(separator: "\n")
            .write(toFile: folder + "/my.cnf", atomically: true, encoding: .utf8)
        process = try Child(["mariadbd", "--defaults-file=\(folder)/my.cnf", "--user=\(NSUserName())"])
        try Lab.eventually("the server in \(folder) answers") { try session().ping() }
    }

    public func session() throws -> SQLSession {
        try SQLSession(SQLConfiguration(address: .unix(socket), user: NSUserName(), connectTimeout: .seconds(30)))
    }

    public func end() { process.end() }
}
