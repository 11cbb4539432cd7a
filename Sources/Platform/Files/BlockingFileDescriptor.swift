import CLinux
import Foundation
import Glibc

/// A file descriptor (file, pipe or socket) for blocking I/O.
package struct BlockingFileDescriptor: Sendable {
    package let number: CInt

    package init(_ number: CInt) { self.number = number }

    package struct Failure: Error, CustomStringConvertible {
        package var code: CInt

        package init(code: CInt) {
            self.code = code
        }
        package var description: String { String(cString: strerror(code)) }
    }

    /// Creates a close-on-exec pipe, and returns its read end and its write end.
    package static func pipe() throws(Failure) -> (BlockingFileDescriptor, BlockingFileDescriptor) {
        var ends: [CInt] = [0, 0]
        guard wolfscale_pipe(&ends) == 0 else { throw Failure(code: errno) }
        return (BlockingFileDescriptor(ends[0]), BlockingFileDescriptor(ends[1]))
    }

    package static func socketPair() throws(Failure) -> (BlockingFileDescriptor, BlockingFileDescriptor) {
        var ends: [CInt] = [0, 0]
        let type = CInt(SOCK_STREAM.rawValue) | CInt(SOCK_CLOEXEC.rawValue)
        guard socketpair(AF_UNIX, type, 0, &ends) == 0 else { throw Failure(code: errno) }
        return (BlockingFileDescriptor(ends[0]), BlockingFileDescriptor(ends[1]))
    }

    package func close() { _ = Glibc.close(number) }

    /// Shuts the socket down in both directions, which wakes any thread that is blocked on it.
    package func shutDown() { _ = shutdown(number, CInt(SHUT_RDWR)) }

    /// Whether data or end of file can be read within `limit`.
    package func isReadable(within limit: Duration) -> Bool {
        var wait = pollfd(fd: number, events: Int16(POLLIN), revents: 0)
        return poll(&wait, 1, Int32(clamping: Int64(limit / .milliseconds(1)))) > 0
    }

    /// Reads at most `count` bytes. Returns none at end of file.
    package func read(upTo count: Int) throws(Failure) -> [UInt8] { try read(upTo: count, atLeast: min(1, count)) }

    /// Reads exactly `count` bytes, or fewer at end of file.
    package func read(exactly count: Int) throws(Failure) -> [UInt8] { try read(upTo: count, atLeast: count) }

    private func read(upTo count: Int, atLeast least: Int) throws(Failure) -> [UInt8] {
        var failure: CInt = 0
        let bytes: [UInt8] = [UInt8](unsafeUninitializedCapacity: count) { space, filled in
            filled = 0
            while filled < least, let start = space.baseAddress {
                let result: Int = Glibc.read(number, start + filled, count - filled)
                if result < 0, errno == EINTR { continue }
                if result < 0 { failure = errno }
                guard result > 0 else { return }
                filled += result
            }
        }
        guard failure == 0 else { throw Failure(code: failure) }
        return bytes
    }

    package func write(_ bytes: [UInt8]) throws(Failure) {
        var written = 0
        while written < bytes.count {
            let result = bytes.withUnsafeBytes { Glibc.write(number, $0.baseAddress! + written, $0.count - written) }
            if result < 0 && errno == EINTR { continue }
            guard result > 0 else { throw Failure(code: errno) }
            written += result
        }
    }
}

/// Runs work that may block for minutes on a dedicated thread.
package enum BlockingThread {
    package static func run<T: Sendable>(
        _ name: String, _ body: @escaping @Sendable () throws -> T
    ) async throws -> T {
        try await withCheckedThrowingContinuation { continuation in
            let thread = Thread { continuation.resume(with: Result(catching: body)) }
            thread.name = name
            thread.start()
        }
    }
}
