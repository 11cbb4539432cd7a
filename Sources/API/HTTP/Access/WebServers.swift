import Foundation
import Synchronization

/// Detects local reverse proxies that add no forwarding header, from the processes that the caller's Unix user runs.
struct WebServers: Sendable {
    /// The names of the running processes of each Unix user.
    var programs: [uid_t: Set<String>]

    /// Proxies that add no forwarding header by default. Apache, Caddy, Traefik and Varnish add one.
    private static let silent: Set = ["nginx", "openresty", "angie", "haproxy", "envoy", "stunnel", "stunnel4"]

    /// Whether a loopback request probably comes from a reverse proxy.
    /// - Parameter user: The caller's Unix user; nil if the kernel does not report it.
    /// - Parameter closes: Whether the request has `Connection: close`, as nginx's upstream requests do.
    func passOn(as user: LocalUser?, closes: Bool) -> Bool {
        guard let user else { return programs.values.contains { !$0.isDisjoint(with: Self.silent) } }
        // Root runs only a proxy's master process. Requests come from its unprivileged workers.
        guard user.number != 0, let own = programs[user.number], !own.isDisjoint(with: Self.silent) else {
            return false
        }
        // Applications often share the web server's user, as PHP does on Debian. They stay local callers.
        return closes || own.isSubset(of: Self.silent)
    }

    private static let last = Mutex<(seen: WebServers, at: ContinuousClock.Instant)?>(nil)

    /// The process list, cached for up to a second. It is read again early if it does not cover `user`.
    static func now(knowing user: LocalUser?) throws -> WebServers {
        try last.withLock { last in
            if let last, .now - last.at < .seconds(1), user.map({ last.seen.programs[$0.number] != nil }) ?? true {
                return last.seen
            }
            var seen = try look()
            if let user { seen.programs[user.number, default: []].formUnion([]) }
            last = (seen, .now)
            return seen
        }
    }

    private static func look() throws -> WebServers {
        var programs: [uid_t: Set<String>] = [:]
        for process in try FileManager.default.contentsOfDirectory(atPath: "/proc") where Int(process) != nil {
            let file = open("/proc/\(process)/status", O_RDONLY | O_CLOEXEC)
            if file < 0, errno == EMFILE || errno == ENFILE { throw POSIXError(.EMFILE) }
            // Skip a process that has exited or is hidden.
            guard file >= 0 else { continue }
            defer { close(file) }
            var bytes = [UInt8](repeating: 0, count: 512)
            let count = read(file, &bytes, bytes.count)
            let lines = bytes.prefix(max(0, count)).split(separator: UInt8(ascii: "\n"))
            func value(_ key: String) -> String? {
                let fields = lines.first { $0.starts(with: key.utf8) }?.split(separator: UInt8(ascii: "\t"))
                return fields?.dropFirst().first.map { String(decoding: $0, as: UTF8.self) }
            }
            guard let name = value("Name:"), let user = value("Uid:").flatMap({ uid_t($0) }) else { continue }
            programs[user, default: []].insert(name)
        }
        return WebServers(programs: programs)
    }
}
