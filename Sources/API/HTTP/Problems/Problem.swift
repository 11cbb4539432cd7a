import Foundation
import Hummingbird

/// An HTTP error response in RFC 9457 format, with MariaDB's error number and SQLSTATE for database errors.
struct Problem: Error, Sendable, Hashable, Codable {
    /// The problem type. In JSON it is `urn:wolfscale:problem:` followed by the raw value.
    enum Kind: String, Sendable, Hashable, Codable, CaseIterable {
        case badRequest = "bad-request"
        case unauthorized
        case forbidden
        case notFound = "not-found"
        case methodNotAllowed = "method-not-allowed"
        case tooLarge = "too-large"
        case tooManyRequests = "too-many-requests"
        case unsupportedMediaType = "unsupported-media-type"
        case conflict
        case unexpectedRows = "unexpected-rows"
        case keyInUse = "idempotency-key-in-use"
        case keyReused = "idempotency-key-reused"
        case refused
        case badData = "bad-data"
        case retry
        case unavailable
        case unknownOutcome = "unknown-outcome"
        case queryTimeout = "query-timeout"
        case database
        case storageFull = "storage-full"
        case internalError = "internal-error"
        case other

        var title: String {
            switch self {
            case .badRequest: "The request is not as it must be"
            case .unauthorized: "A bearer token is needed"
            case .forbidden: "It is not allowed"
            case .notFound: "There is no such thing"
            case .methodNotAllowed: "It can't be done by this method"
            case .tooLarge: "The body is too large"
            case .tooManyRequests: "Too many requests"
            case .unsupportedMediaType: "The body must be JSON"
            case .conflict: "It contradicts other rows"
            case .unexpectedRows: "Other rows were there than expected"
            case .keyInUse: "The same request is under way"
            case .keyReused: "The key belongs to another request"
            case .refused: "It cannot be done as things stand"
            case .badData: "The table does not take it"
            case .retry: "It was not executed; try again"
            case .unavailable: "No leader can take it now"
            case .unknownOutcome: "It is unknown whether it was executed"
            case .queryTimeout: "The query took too long"
            case .database: "MariaDB failed"
            case .storageFull: "MariaDB has no space left"
            case .internalError: "The agent failed"
            case .other: "It failed"
            }
        }
    }

    var kind: Kind
    var title: String
    var status: Int
    /// The error message for the client: what happened and what to do about it.
    var detail: String
    var errno: UInt32?
    var sqlState: String?
    /// The primary key assigned to an insert whose outcome is unknown.
    var id: RowID?
    /// The zero-based index of the transaction's operation that failed.
    var operation: Int?
    /// The value of the `Retry-After` header.
    var retryAfterSeconds: Int?

    init(_ kind: Kind, status: Int, _ detail: String, id: RowID? = nil, retryAfterSeconds: Int? = nil) {
        self.kind = kind
        self.title = kind.title
        self.status = status
        self.detail = detail
        self.id = id
        self.retryAfterSeconds = retryAfterSeconds
    }

    enum CodingKeys: String, CodingKey {
        case kind = "type"
        case title, status, detail, errno, id, operation
        case sqlState = "sqlstate"
        case retryAfterSeconds = "retry_after_seconds"
    }
}

extension Problem.Kind {
    private static let prefix = "urn:wolfscale:problem:"

    var urn: String { Self.prefix + rawValue }

    init(from decoder: any Decoder) throws {
        self = Self(rawValue: String(try String(from: decoder).dropFirst(Self.prefix.count))) ?? .other
    }

    func encode(to encoder: any Encoder) throws { try urn.encode(to: encoder) }
}

extension Problem {
    static func badRequest(_ detail: String) -> Problem { Problem(.badRequest, status: 400, detail) }

    static func unavailable(_ detail: String, retryAfterSeconds: Int) -> Problem {
        Problem(.unavailable, status: 503, detail, retryAfterSeconds: max(1, retryAfterSeconds))
    }

    var response: Response {
        var headers: HTTPFields = [.contentType: "application/problem+json"]
        if let retryAfterSeconds { headers[.retryAfter] = String(retryAfterSeconds) }
        if status == 401 { headers[.wwwAuthenticate] = "Bearer realm=\"wolfscale\"" }
        return APIResponse.json(self, status: HTTPResponse.Status(code: status), headers: headers)
    }
}
