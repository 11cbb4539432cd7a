import API
import Foundation
import Platform

#if canImport(Glibc)
    import CoreFoundation
    import Glibc
#elseif canImport(Darwin)
    import Darwin
#endif

/// The HTTP API's tokens as one member keeps them: `<data_dir>/api/tokens.json`. `wolfscale token` and the agent both change it, one at
/// a time. Everything here blocks.
package struct APITokenFile: Sendable {
    private static let bytesMax: UInt64 = 4 << 20

    let folder: String
    var path: String { folder + "/tokens.json" }

    package init(dataDirectory: String) { folder = dataDirectory + "/api" }

    /// Empty when there is none.
    package func read(now: Date = Date()) throws(AgentError) -> TokenRegistry {
        guard let stamp = FileStatus(path) else { return TokenRegistry() }
        guard stamp.bytes <= Self.bytesMax else { throw AgentError("\(path) is larger than any list of tokens") }
        do {
            return try TokenRegistry(try Data(contentsOf: URL(fileURLWithPath: path)), now: now)
        } catch let error as DecodingError {
            throw AgentError(
                "\(path) is not a list of tokens (\(error)); bring back a copy of another member's, or remove it")
        } catch {
            throw AgentError(
                "\(path) cannot be read: \(error.localizedDescription); it must belong to the user that runs the agent")
        }
    }

    /// Reads it, lets `body` change it, and writes it if that changed anything; nobody else does meanwhile.
    package func update<Value>(
        now: Date = Date(), _ body: (inout TokenRegistry) throws -> Value
    ) throws -> (value: Value, book: TokenRegistry, stamp: FileStatus?) {
        _ = try CertificateFolder(folder)
        let lock = try takeLock()
        defer { close(lock) }
        let before = try read(now: now)
        var book = before
        let value = try body(&book)
        if book != before {
            let text = String(decoding: try book.encoded(), as: UTF8.self) + "\n"
            try DurableFile.write(text, to: path, mode: 0o600, replacing: true)
            DurableFile.giveToOwnerOfFolder(path)
        }
        return (value, book, stamp)
    }

    /// It is let go by closing the descriptor, or with the process.
    private func takeLock() throws(AgentError) -> CInt {
        let path = folder + "/lock"
        let descriptor = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else {
            throw AgentError("\(path) cannot be opened: \(String(cString: strerror(errno)))")
        }
        DurableFile.giveToOwnerOfFolder(path)
        while flock(descriptor, LOCK_EX) != 0 {
            guard errno == EINTR else {
                let reason = String(cString: strerror(errno))
                close(descriptor)
                throw AgentError("\(path) cannot be locked: \(reason)")
            }
        }
        return descriptor
    }

    var stamp: FileStatus? { FileStatus(path) }
}
