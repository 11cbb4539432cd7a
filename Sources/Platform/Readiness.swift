import CLinux
import Foundation
import Glibc
import NIOConcurrencyHelpers

/// Reports once when all of the agent's services are ready, so that systemd units ordered after the agent find the API
/// and the proxy listening.
package final class Readiness: Sendable {
    package enum Service: Sendable, Hashable { case node, api, proxy }

    private let awaited: NIOLockedValueBox<Set<Service>>
    private let ready: @Sendable () -> Void

    package init(awaiting services: Set<Service>, ready: @escaping @Sendable () -> Void) {
        awaited = NIOLockedValueBox(services)
        self.ready = ready
    }

    package func reached(_ service: Service) {
        let isLast = awaited.withLockedValue { $0.remove(service) != nil && $0.isEmpty }
        if isLast { ready() }
    }
}

/// Reports the agent's state to systemd (`sd_notify(3)`), if systemd started it.
package enum SystemdNotifier {
    /// - Parameter state: `sd_notify` assignments such as `READY=1`, one per line.
    package static func send(_ state: String) {
        guard let path = ProcessInfo.processInfo.environment["NOTIFY_SOCKET"], !path.isEmpty else { return }
        let descriptor = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue) | Int32(SOCK_CLOEXEC.rawValue), 0)
        guard descriptor >= 0 else { return }
        defer { close(descriptor) }
        var address = sockaddr_un()
        address.sun_family = sa_family_t(AF_UNIX)
        var bytes = Array(path.utf8)
        // An abstract socket is written with @ in front, and begins with a NUL.
        if bytes[0] == UInt8(ascii: "@") { bytes[0] = 0 }
        guard bytes.count < MemoryLayout.size(ofValue: address.sun_path) else { return }
        withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: bytes) }
        let length = socklen_t(MemoryLayout<sa_family_t>.size + bytes.count)
        _ = withUnsafePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                sendto(descriptor, state, state.utf8.count, Int32(MSG_NOSIGNAL), $0, length)
            }
        }
    }
}
