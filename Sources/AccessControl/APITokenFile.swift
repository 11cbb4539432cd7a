import API
import CoreFoundation
import Foundation
import Glibc
import Platform

/// A member's copy of the HTTP API's tokens: `<data_dir>/api/tokens.json`. `wolfscale token` and the agent both change
/// it, under a file lock. All calls block.
package struct APITokenFile: Sendable {
    private static let bytesMax: UInt64 = 4 << 20

    let folder: String
    var path: String { folder + "/tokens.json" }

    package init(dataDirectory: String) { folder = dataDirectory + "/api" }

    /// Reads the tokens. A missing file counts as an empty list.
    package func read(now: Date = Date()) throws(AgentError) -> TokenRegistry {
        guard let stamp = FileStatus(path) else { return TokenRegistry() }
        guard stamp.bytes <= Self.bytesMax else { throw AgentError("\(path) is larger than any list of tokens") }
        do {
            return try TokenRegistry(try Data(contentsOf: URL(fileURLWithPath: path)), now: now)
        } catch let error as DecodingError {
            throw AgentError(
                "\(path) is not a list of tokens (\(error)); restore a copy of another member's, or remove it")
        } catch {
            throw AgentError(
                "\(path) cannot be read: \(error.localizedDescription); it must belong to the user that runs the agent")
        }
    }

    /// Lets `body` change the tokens under the file lock, and writes them back if they changed.
    package func update<Value>(
        now: Date = Date(), _ body: (inout TokenRegistry) throws -> Value
    ) throws -> (value: Value, book: TokenRegistry, stamp: FileStatus?) {
        try DurableFile.makeDirectoryInheritingOwner(folder)
        let lock = try takeLock()
        defer { close(lock) }
        let before = try read(now: now)
        var book = before
        let value = try body(&book)
        if book != before {
            let text = String(decoding: try book.encoded(), as: UTF8.self) + "\n"
            try DurableFile.write(text, to: path)
            DurableFile.giveToOwnerOfFolder(path)
        }
        return (value, book, stamp)
    }

    /// Takes the token file's exclusive lock. Closing the returned descriptor, or exiting, releases it.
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
