import CLinux
import Glibc
import NIOCore

/// The Unix user that owns the client end of a local connection, as the kernel reports it.
struct LocalUser: Sendable, Equatable {
    let number: uid_t

    init(number: uid_t) { self.number = number }

    /// Returns nil if the client has disconnected or is remote. A connection from the agent's own process counts as
    /// remote, because it tunnels another member's request.
    init?(of channel: any Channel) async {
        guard let ours = channel.localAddress else { return nil }
        if ours.pathname != nil {
            let asked: EventLoopFuture<wolfscale_credentials>? = (channel as? any SocketOptionProvider)?
                .unsafeGetSocketOption(level: SocketOptionLevel(SOL_SOCKET), name: SocketOptionName(SO_PEERCRED))
            guard let caller = try? await asked?.get(), caller.pid != getpid() else { return nil }
            number = caller.uid
        } else {
            let owner = channel.remoteAddress?.withSockAddr { from, _ in
                ours.withSockAddr { to, _ in wolfscale_socket_owner(from, to) }
            }
            guard let owner, let number = uid_t(exactly: owner) else { return nil }
            self.number = number
        }
    }

    /// Whether this is root or the agent's own user, who can read all of the agent's secrets anyway.
    var ownsAgent: Bool { number == 0 || number == geteuid() }

    var name: String {
        var entry = passwd()
        var found: UnsafeMutablePointer<passwd>?
        return withUnsafeTemporaryAllocation(of: CChar.self, capacity: 4_096) { room in
            guard let start = room.baseAddress, getpwuid_r(number, &entry, start, room.count, &found) == 0, found != nil
            else { return "\(number)" }
            return String(cString: entry.pw_name)
        }
    }
}
