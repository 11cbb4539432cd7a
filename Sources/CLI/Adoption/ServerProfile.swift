import Foundation
import Glibc
import MariaDBClient

/// Everything about a running server that its clients can notice, apart from its data.
struct ServerProfile {
    /// The server's global variables, with NULL as an empty string.
    var variables: [String: String] = [:]
    /// The variables that the server reports as set by an administrator. It misses some, such as the time zone.
    private(set) var configured: Set<String> = []
    /// The variables that an option of the same name sets.
    private(set) var settable: Set<String> = []
    /// The active plugins, such as `authentication ed25519`.
    private(set) var plugins: Set<String> = []
    /// The addresses on which the server listens at its main port. Empty if this user may not inspect the process.
    private(set) var hosts: Set<String> = []
    private(set) var sockets: Set<String> = []

    init(_ session: SQLSession, pid: pid_t) throws {
        let rows = try session.query(
            """
            SELECT LOWER(VARIABLE_NAME), GLOBAL_VALUE, GLOBAL_VALUE_ORIGIN IN ('CONFIG', 'COMMAND-LINE', 'SQL'), \
            COMMAND_LINE_ARGUMENT FROM information_schema.SYSTEM_VARIABLES WHERE VARIABLE_SCOPE <> 'SESSION ONLY'
            """
        ).rows
        for row in rows {
            guard let name = row[0] else { continue }
            variables[name] = row[1] ?? ""
            if row[1] != nil, row[2] == "1" { configured.insert(name) }
            if row[3] != nil { settable.insert(name) }
        }
        variables["character_set_client_handshake"] = try Self.honoursCharacterSet(session.configuration) ? "ON" : "OFF"
        plugins = Set(
            try session.query(
                "SELECT LOWER(CONCAT(PLUGIN_TYPE, ' ', PLUGIN_NAME)) FROM information_schema.PLUGINS WHERE PLUGIN_STATUS = 'ACTIVE'"
            ).rows.compactMap { $0[0] })
        readListeners(of: pid)
    }

    /// Detects `skip_character_set_client_handshake` by logging in, because no variable shows it.
    private static func honoursCharacterSet(_ login: SQLConfiguration) throws(SQLError) -> Bool {
        var login = login
        (login.characterSet, login.initStatements) = ("macroman", [])
        let session = try SQLSession(login)
        defer { session.close() }
        return try session.query("SELECT @@character_set_client").scalar == login.characterSet
    }

    /// Reads the server's listening sockets from `/proc`, because its variables do not show those that systemd passed
    /// to it.
    private mutating func readListeners(of pid: pid_t) {
        let (files, process) = (FileManager.default, "/proc/\(pid)")
        let descriptors = (try? files.contentsOfDirectory(atPath: process + "/fd")) ?? []
        let open = Set(descriptors.compactMap { try? files.destinationOfSymbolicLink(atPath: "\(process)/fd/\($0)") })
        func rows(_ table: String, inodeColumn: Int) -> [[Substring]] {
            let text = (try? FileHandle(forReadingAtPath: "\(process)/net/\(table)")?.readToEnd()) ?? Data()
            return String(decoding: text, as: UTF8.self).split(separator: "\n").map { $0.split(separator: " ") }
                .filter { $0.count > inodeColumn + 1 && open.contains("socket:[\($0[inodeColumn])]") }
        }
        let (tcpListen, acceptsConnections) = ("0A", "00010000")
        for row in rows("tcp", inodeColumn: 9) + rows("tcp6", inodeColumn: 9) where row[3] == tcpListen {
            let parts = row[1].split(separator: ":")
            if Int(parts[1], radix: 16).map(String.init) == variables["port"] {
                hosts.insert(Self.address(hex: parts[0]))
            }
        }
        sockets = Set(
            rows("unix", inodeColumn: 6).filter { $0[3] == acceptsConnections }.map { $0[7...].joined(separator: " ") })
    }

    /// Formats an IP address from `/proc/net/tcp`, which prints 32-bit hex words in the machine's byte order.
    private static func address(hex: Substring) -> String {
        let words = stride(from: 0, to: hex.count, by: 8).compactMap { UInt32(hex.dropFirst($0).prefix(8), radix: 16) }
        var text = [UInt8](repeating: 0, count: Int(INET6_ADDRSTRLEN))
        inet_ntop(words.count == 1 ? AF_INET : AF_INET6, words, &text, socklen_t(text.count))
        return String(decoding: text.prefix { $0 != 0 }, as: UTF8.self)
    }
}
