import CLinux
import CoreFoundation
import Foundation
import Glibc
import Synchronization

/// The release number that `wolfscale --version` and `GET /status` report.
package enum AgentVersion {
    package static let text = "0.1.0"
    /// The tarball's script that has started this program with the bundled libraries; nil if it came from a package.
    package static let launcher: String? = ProcessInfo.processInfo.environment["WOLFSCALE_LAUNCHER"]
    /// The path of the running executable, for commands that start an agent. Under a launcher, `/proc/self/exe` is the
    /// dynamic loader.
    package static let executable: String = launcher ?? "/proc/self/exe"
}

/// Tunes malloc so that a long-running agent returns unused memory to the kernel.
///
/// By default, glibc raises its mmap threshold to the largest allocation ever freed (up to 32 MB), and caches smaller
/// ones in eight arenas per core. After a catch-up with large transactions, tens of unused megabytes stay resident.
/// With a fixed threshold, large buffers are released immediately. See mallopt(3).
package enum AllocatorTuning {
    /// malloc's mmap threshold. Log batches of ordinary size stay below it.
    private static let mmapThresholdBytes: Int32 = 1 << 20
    /// malloc's trim threshold. With glibc's default of 128 KB, each chunk of a catch-up released its pages and faulted
    /// in new ones, which was half the cost of compressing it.
    private static let trimThresholdBytes: Int32 = 4 << 20
    private static let arenas: Int32 = 4

    package static func apply() {
        wolfscale_tune_allocator(mmapThresholdBytes, trimThresholdBytes, arenas)
    }
}

/// Reports once when all of the agent's services are ready, so that systemd units ordered after the agent find the API
/// and the proxy listening.
package final class ServiceReadiness: Sendable {
    package enum Service: Sendable, Hashable { case node, api, proxy }

    private let awaited: Mutex<Set<Service>>
    private let ready: @Sendable () -> Void

    package init(awaiting services: Set<Service>, ready: @escaping @Sendable () -> Void) {
        awaited = Mutex(services)
        self.ready = ready
    }

    package func reached(_ service: Service) {
        let isLast = awaited.withLock { $0.remove(service) != nil && $0.isEmpty }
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

/// Handles Unix signals in ordinary code, on a dispatch queue.
package enum SignalTrap {
    private static let sources = Mutex<[any DispatchSourceSignal]>([])

    /// Replaces the default action of `signals` by `handler` for the rest of the process's life.
    package static func install(_ signals: [CInt], handler: @escaping @Sendable () -> Void) {
        for number in signals {
            signal(number, SIG_IGN)
            sources.withLock { sources in
                let source = DispatchSource.makeSignalSource(signal: number, queue: .global())
                source.setEventHandler(handler: handler)
                source.resume()
                sources.append(source)
            }
        }
    }
}
