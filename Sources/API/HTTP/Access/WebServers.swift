import Foundation
import Synchronization

/// Recognises reverse proxies on this machine that add no header, by the programs that the caller's user runs.
struct WebServers: Sendable {
    /// The names of the programs that each user runs.
    var programs: [uid_t: Set<String>]

    /// Apache, Caddy, Traefik and Varnish say by themselves for whom they ask.
    private static let silent: Set = ["nginx", "openresty", "angie", "haproxy", "envoy", "stunnel", "stunnel4"]

    /// - Parameters:
    ///   - user: nil when the kernel does not say it.
    ///   - closes: whether the request has `Connection: close`, as those of nginx have.
    func passOn(as user: LocalUser?, closes: Bool) -> Bool {
        guard let user else { return programs.values.contains { !$0.isDisjoint(with: Self.silent) } }
        // Root starts them, and their workers ask.
        guard user.number != 0, let own = programs[user.number], !own.isDisjoint(with: Self.silent) else {
            return false
        }
        // Applications often share the web server's user, as PHP does on Debian. They stay local callers.
        return closes || own.isSubset(of: Self.silent)
    }

    private static let last = Mutex<(seen: WebServers, at: ContinuousClock.Instant)?>(nil)

    /// At most a second old, and with the programs of `user`, if they can be seen.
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
            // It has ended, or is hidden.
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
