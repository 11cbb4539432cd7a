import CLinux
import CoreFoundation
import Glibc

/// Tests whether a TCP port is available by binding it briefly.
package enum FreePortProbe {
    package enum Availability: Equatable {
        case free
        case taken(String)
    }

    package static func tryBinding(host: String, port: Int) -> Availability {
        var hints = addrinfo()
        hints.ai_flags = AI_PASSIVE
        hints.ai_socktype = CInt(SOCK_STREAM.rawValue)
        var found: UnsafeMutablePointer<addrinfo>?
        guard getaddrinfo(host == "*" ? nil : host, String(port), &hints, &found) == 0, let first = found else {
            return .taken("\(host) cannot be resolved")
        }
        defer { freeaddrinfo(found) }
        let descriptor = socket(first.pointee.ai_family, first.pointee.ai_socktype, first.pointee.ai_protocol)
        guard descriptor >= 0 else { return .taken(String(cString: strerror(errno))) }
        defer { close(descriptor) }
        var on: CInt = 1
        setsockopt(descriptor, SOL_SOCKET, SO_REUSEADDR, &on, socklen_t(MemoryLayout<CInt>.size))
        guard bind(descriptor, first.pointee.ai_addr, first.pointee.ai_addrlen) == 0, listen(descriptor, 1) == 0 else {
            return .taken(String(cString: strerror(errno)).lowercased())
        }
        return .free
    }
    /// Returns a loopback port that is currently unused.
    package static func freePort() throws(CLIError) -> Int {
        for _ in 0..<100 {
            let port = Int.random(in: 20_000..<32_000)
            if tryBinding(host: "127.0.0.1", port: port) == .free { return port }
        }
        throw CLIError(
            "there is no free port on 127.0.0.1 between 20000 and 31999; check that the loopback interface is up")
    }
}
