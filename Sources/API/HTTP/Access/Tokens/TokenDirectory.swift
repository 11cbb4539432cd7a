import Foundation
import Synchronization

/// A thread-safe holder of the current API tokens. The agent updates it, and request handlers read it.
public final class TokenDirectory: Sendable {
    private let book: Mutex<TokenBook>

    public init(_ book: TokenBook = TokenBook()) { self.book = Mutex(book) }

    public func use(_ book: TokenBook) { self.book.withLock { $0 = book } }

    public var isEmpty: Bool { book.withLock { $0.isEmpty } }
    /// The number of active tokens per role.
    public func counts(at now: Date = Date()) -> [APIRole: Int] {
        let records = book.withLock { $0.records }.filter { $0.state(at: now) == .active }
        return Dictionary(grouping: records, by: \.role).mapValues(\.count)
    }

    func verdict(on token: IssuedToken, now: Date) -> TokenBook.Verdict {
        book.withLock { $0 }.verdict(on: token, now: now)
    }
}
