import APIModel
import CLinux
import Foundation
import Glibc
import HTTPTypes
import Hummingbird
import NIOCore
import Synchronization

/// The per-request state of the HTTP API. The peer's address comes from its socket, never from a header.
struct APIRequestContext: RequestContext {
    var coreContext: CoreRequestContextStorage
    private(set) var peer: APIRequestOrigin
    /// The peer's IP address.
    let address: String?
    /// The authenticated caller; nil until the access check has passed.
    var principal: APIPrincipal?
    /// Whether the caller may see values from rows.
    var mayReadRows: Bool = false
    /// The Unix user of a caller on this host.
    private(set) var localUser: SocketPeerUser?
    let dryRun: DryRunMarker = DryRunMarker()
    let channel: any Channel

    init(source: ApplicationRequestContextSource) {
        coreContext = CoreRequestContextStorage(source: source)
        channel = source.channel
        peer = APIRequestOrigin(source.channel.remoteAddress)
        address = source.channel.remoteAddress?.ipAddress
    }

    /// For a local connection, asks the kernel for the caller's Unix user and refines ``peer`` accordingly.
    mutating func identifyCaller(of request: Request) async {
        let isSocket = channel.localAddress?.pathname != nil
        guard isSocket || peer == .loopback else { return }
        localUser = await SocketPeerUser(of: channel)
        if isSocket {
            if localUser?.ownsAgent == true { peer = .owner }
        } else if request.headers[.authorization] == nil, localUser?.uid != 0 {
            let closes = request.headers[.connection]?.lowercased() == "close"
            do {
                if try ReverseProxyDetector.current(including: localUser).isProxy(as: localUser, closes: closes) {
                    peer = .reverseProxy
                }
            } catch {
                // Without the process list, a reverse proxy cannot be ruled out, so the caller needs a token.
                peer = .remote
            }
        }
    }
}

/// Tells the audit log that a request only asked what would happen. It is a class, because each middleware passes on a
/// copy of the context.
final class DryRunMarker: Sendable {
    private let flag: Mutex<Bool> = Mutex(false)

    var isSet: Bool { flag.withLock { $0 } }

    /// - Parameter body: A body that its route has accepted.
    func read(from body: ByteBuffer) {
        let request: DryRunRequest? = try? JSONDecoder().decode(DryRunRequest.self, from: Data(body.readableBytesView))
        flag.withLock { $0 = request?.dryRun == true }
    }
}

enum APIRequestOrigin: Sendable, Hashable {
    /// A caller on this host: 127.0.0.0/8 or ::1.
    case loopback
    /// Root or the agent's own user, connected to the agent's Unix socket.
    case owner
    /// A reverse proxy on this host, acting for another client.
    case reverseProxy
    /// A remote or unidentified caller.
    case remote

    init(_ address: SocketAddress?) {
        switch address {
        case .v4, .v6: self = APIRequestOrigin.isLoopback(address?.ipAddress ?? "") ? .loopback : .remote
        case .unixDomainSocket, nil: self = .remote
        }
    }

    /// - Parameter text: A numeric IP address. An IPv4-mapped IPv6 address begins with `::ffff:`.
    static func isLoopback(_ text: String) -> Bool {
        if text == "::1" { return true }
        let plain = text.hasPrefix("::ffff:") ? text.dropFirst(7) : text[...]
        let parts = plain.split(separator: ".", omittingEmptySubsequences: false)
        return parts.count == 4 && parts.allSatisfy { UInt8($0) != nil } && parts[0] == "127"
    }
}

/// The Unix user that owns the client end of a local connection, as the kernel reports it.
struct SocketPeerUser: Sendable, Equatable {
    let uid: uid_t

    init(uid: uid_t) { self.uid = uid }

    /// Returns nil if the client has disconnected or is remote. A connection from the agent's own process counts as
    /// remote, because it tunnels another member's request.
    init?(of channel: any Channel) async {
        guard let ours = channel.localAddress else { return nil }
        if ours.pathname != nil {
            let asked: EventLoopFuture<wolfscale_credentials>? = (channel as? any SocketOptionProvider)?
                .unsafeGetSocketOption(level: SocketOptionLevel(SOL_SOCKET), name: SocketOptionName(SO_PEERCRED))
            guard let caller = try? await asked?.get(), caller.pid != getpid() else { return nil }
            uid = caller.uid
        } else {
            let owner = channel.remoteAddress?.withSockAddr { from, _ in
                ours.withSockAddr { to, _ in wolfscale_socket_owner(from, to) }
            }
            guard let owner, let uid = uid_t(exactly: owner) else { return nil }
            self.uid = uid
        }
    }

    /// Whether this is root or the agent's own user, who can read all of the agent's secrets anyway.
    var ownsAgent: Bool { uid == 0 || uid == geteuid() }

    var name: String {
        var entry = passwd()
        var found: UnsafeMutablePointer<passwd>?
        return withUnsafeTemporaryAllocation(of: CChar.self, capacity: 4_096) { room in
            guard let start = room.baseAddress, getpwuid_r(uid, &entry, start, room.count, &found) == 0, found != nil
            else { return "\(uid)" }
            return String(cString: entry.pw_name)
        }
    }
}

/// Detects local reverse proxies that add no forwarding header, from the processes that the caller's Unix user runs.
struct ReverseProxyDetector: Sendable {
    /// The names of the running processes of each Unix user.
    var programs: [uid_t: Set<String>]

    /// Proxies that add no forwarding header by default. Apache, Caddy, Traefik and Varnish add one.
    private static let headerlessProxies: Set = [
        "nginx", "openresty", "angie", "haproxy", "envoy", "stunnel", "stunnel4",
    ]

    /// Whether a loopback request probably comes from a reverse proxy.
    /// - Parameter user: The caller's Unix user; nil if the kernel does not report it.
    /// - Parameter closes: Whether the request has `Connection: close`, as nginx's upstream requests do.
    func isProxy(as user: SocketPeerUser?, closes: Bool) -> Bool {
        guard let user else { return programs.values.contains { !$0.isDisjoint(with: Self.headerlessProxies) } }
        // Root runs only a proxy's master process. Requests come from its unprivileged workers.
        guard user.uid != 0, let own = programs[user.uid], !own.isDisjoint(with: Self.headerlessProxies) else {
            return false
        }
        // Applications often share the web server's user, as PHP does on Debian. They stay local callers.
        return closes || own.isSubset(of: Self.headerlessProxies)
    }

    private static let last = Mutex<(seen: ReverseProxyDetector, at: ContinuousClock.Instant)?>(nil)

    /// The process list, cached for up to a second. It is read again early if it does not cover `user`.
    static func current(including user: SocketPeerUser?) throws -> ReverseProxyDetector {
        try last.withLock { last in
            if let last, .now - last.at < .seconds(1), user.map({ last.seen.programs[$0.uid] != nil }) ?? true {
                return last.seen
            }
            var seen = try readProcesses()
            if let user { seen.programs[user.uid, default: []].formUnion([]) }
            last = (seen, .now)
            return seen
        }
    }

    private static func readProcesses() throws -> ReverseProxyDetector {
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
        return ReverseProxyDetector(programs: programs)
    }
}
