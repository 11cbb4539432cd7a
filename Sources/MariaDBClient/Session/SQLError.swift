import CMariaDB
import Foundation

/// Why a statement, or the login before it, did not succeed.
public struct SQLError: Error, Sendable, Hashable, CustomStringConvertible {
    public enum Kind: String, Sendable, Hashable {
        /// No session could be opened. Nothing was executed.
        case connect
        /// No session or thread became free in time, or the queue is full. Nothing was executed.
        case busy
        /// The runner or pool was closed, abandoned or reset before the work began. Nothing was executed.
        case closed
        /// The server answered with an error.
        case server
        /// The connection was lost while a statement was in flight, so its outcome is unknown.
        case lost
        /// The server did not respond in time, so the statement's outcome is unknown.
        case timeout
        /// The caller's task was cancelled while a statement was in flight, so its outcome is unknown.
        case cancelled
        /// An error in the client library or the arguments. Nothing was sent to the server.
        case client
    }

    public var kind: Kind
    /// MariaDB's error number, or libmariadb's (2000 and up); 0 if the error came from neither.
    public var errno: UInt32
    /// The five-character SQLSTATE; `HY000` if there is no specific one.
    public var sqlState: String
    public var message: String

    public init(kind: Kind, errno: UInt32 = 0, sqlState: String = "HY000", message: String) {
        self.kind = kind
        self.errno = errno
        self.sqlState = sqlState
        self.message = message
    }

    /// True when the server may have executed the statement although no answer came.
    public var isOutcomeUnknown: Bool {
        switch kind {
        case .lost, .timeout, .cancelled: true
        case .connect, .busy, .closed, .server, .client: false
        }
    }

    /// The connection was refused: no server listens there.
    public var hasNoListener: Bool { errno == UInt32(CR_CONNECTION_ERROR) || errno == UInt32(CR_CONN_HOST_ERROR) }

    /// The message without row values and literals, for logs, events and status.
    public var redactedMessage: String {
        kind == .server ? SQLErrorRedactor.withoutLiterals(message, errno: errno) : message
    }

    /// The description has no row values, because it reaches users who may not read rows.
    public var description: String {
        let number = errno == 0 ? "" : " (error \(errno), SQLSTATE \(sqlState))"
        return switch kind {
        case .connect: "cannot connect to MariaDB: \(message)\(number)"
        case .busy, .closed, .cancelled, .client: message + number
        case .server: "MariaDB says: \(redactedMessage)\(number)"
        case .lost: "the connection to MariaDB broke: \(message)\(number)"
        case .timeout: "no answer from MariaDB in time: \(message)\(number)"
        }
    }
}

extension SQLError {
    /// Whether another transaction caused the error, so that a retry may succeed: a row that changed under snapshot
    /// isolation, a lock wait timeout, or a deadlock, which is also how Galera reports a failed certification.
    public var isTransactionConflict: Bool { [1020, 1205, 1213].contains(errno) }

    /// Whether a table's files are damaged or missing.
    public var isDamage: Bool {
        // 1030 wraps any storage engine error. 180 is a corrupt index, and 194 a missing tablespace.
        kind == .server
            && ([1033, 1034, 1194, 1696, 1712, 1877, 1932].contains(errno)
                || errno == 1030 && ["error 180 ", "error 194 "].contains { message.firstRange(of: $0) != nil })
    }
}

/// Redacts MariaDB error messages for logs and for users who may not see table data.
public enum SQLErrorRedactor {
    /// The errors whose messages quote a value from a row.
    private static let valueErrors: Set<UInt32> = [
        1062, 1292, 1300, 1366, 1367, 1411, 1525, 1586, 1690, 1761, 1762, 1918, 1977,
    ]
    private static let noPartitionForValue: UInt32 = 1526

    /// Removes row values, and truncates quoted statements at their first literal, which may be a password or customer
    /// data.
    ///
    /// - Parameter errno: Identifies a message with a value in any language of `lc_messages`.
    public static func withoutLiterals(_ text: String, errno: UInt32 = 0) -> String {
        // The match is greedy, because a value may itself contain "' for key".
        let value = /(Duplicate entry|value:) '(?:.*(' for (?:key|column|function))|.*$)/.dotMatchesNewlines()
            .matchingSemantics(.unicodeScalar)
        let shown: String = text.replacing(value) { "\($0.1) '…\($0.2 ?? "")" }
        var cuts: [String.Index?] = ["Query: '", " near '"].map { firstLiteral(after: $0, in: shown) }
        // A statement that changes rows may also have them as numbers.
        cuts.append(shown.firstMatch(of: /(?i)Query: '\W*(?:insert|replace|update|delete)\b/)?.range.upperBound)
        if errno == noPartitionForValue { cuts.append(shown.range(of: " value ")?.upperBound ?? shown.startIndex) }
        if valueErrors.contains(errno), shown == text { cuts.append(shown.unicodeScalars.firstIndex(where: isQuote)) }
        return cuts.compactMap(\.self).min().map { shown[..<$0] + "…'" } ?? shown
    }

    private static func firstLiteral(after marker: String, in text: String) -> String.Index? {
        guard let start = text.range(of: marker, options: .literal)?.upperBound,
            let quote = text.unicodeScalars[start...].firstIndex(where: isQuote)
        else { return nil }
        // The last quote in the message closes the quoted statement and starts no literal.
        return text.unicodeScalars[quote...].dropFirst().contains(where: isQuote) ? quote : nil
    }

    private static func isQuote(_ scalar: Unicode.Scalar) -> Bool { scalar == "'" || scalar == "\"" }
}
