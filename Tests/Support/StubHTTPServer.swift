import Foundation
import Glibc

/// An HTTP server on loopback that answers each request by a closure, for programs that ask somebody else's service.
public final class StubHTTPServer: Sendable {
    public let address: String
    private let listener: Int32

    /// - Parameter answer: gets the whole request, and gives a status and a text.
    public init(_ answer: @escaping @Sendable (String) -> (status: Int, text: String)) throws {
        let port = try FreePort.take()
        address = "http://127.0.0.1:\(port)"
        listener = socket(AF_INET, Int32(SOCK_STREAM.rawValue) | Int32(SOCK_CLOEXEC.rawValue), 0)
        var place = sockaddr_in()
        place.sin_family = sa_family_t(AF_INET)
        place.sin_port = in_port_t(port).bigEndian
        place.sin_addr.s_addr = in_addr_t(INADDR_LOOPBACK).bigEndian
        let isBound = withUnsafePointer(to: &place) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                bind(listener, $0, socklen_t(MemoryLayout<sockaddr_in>.size)) == 0
            }
        }
        guard isBound, listen(listener, 16) == 0 else { throw LabError("cannot listen on \(port): errno \(errno)") }
        Thread.detachNewThread { [listener] in
            // Only this thread closes it. Otherwise it could accept on a reused descriptor, and answer for another server.
            defer { close(listener) }
            while case let client = accept(listener, nil, nil), client >= 0 {
                var request: [UInt8] = []
                var bytes = [UInt8](repeating: 0, count: 4_096)
                while !Self.isComplete(request) {
                    let count = read(client, &bytes, bytes.count)
                    guard count > 0 else { break }
                    request += bytes.prefix(count)
                }
                let (status, text) = answer(String(decoding: request, as: UTF8.self))
                let head = "HTTP/1.1 \(status) \r\nContent-Length: \(text.utf8.count)\r\nConnection: close\r\n\r\n"
                let reply = Array((head + text).utf8)
                _ = write(client, reply, reply.count)
                close(client)
            }
        }
    }

    private static func isComplete(_ request: [UInt8]) -> Bool {
        guard let end = request.firstRange(of: Array("\r\n\r\n".utf8))?.upperBound else { return false }
        let length = String(decoding: request[..<end], as: UTF8.self).firstMatch(of: /Content-Length: (\d+)/)
        return request.count - end >= length.flatMap { Int($0.1) } ?? 0
    }

    deinit { shutdown(listener, Int32(SHUT_RDWR)) }
}
