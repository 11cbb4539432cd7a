import Foundation
import Hummingbird
import MariaDBClient

/// An HTTP error response in RFC 9457 format, with MariaDB's error number and SQLSTATE for database errors.
struct HTTPProblem: Error, Sendable, Hashable, Codable {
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
        case committedLocally = "committed-locally"
        case queryTimeout = "query-timeout"
        case database
        case storageFull = "storage-full"
        case internalError = "internal-error"
        case other

        var title: String {
            switch self {
            case .badRequest: "Invalid request"
            case .unauthorized: "A bearer token is needed"
            case .forbidden: "Permission denied"
            case .notFound: "Not found"
            case .methodNotAllowed: "Method not allowed"
            case .tooLarge: "The body is too large"
            case .tooManyRequests: "Too many requests"
            case .unsupportedMediaType: "The body must be JSON"
            case .conflict: "Conflict with existing data"
            case .unexpectedRows: "Unexpected number of affected rows"
            case .keyInUse: "The same request is in progress"
            case .keyReused: "The idempotency key belongs to another request"
            case .refused: "Not possible in the cluster's current state"
            case .badData: "The data does not fit the table"
            case .retry: "Not executed; try again"
            case .unavailable: "Temporarily unavailable"
            case .unknownOutcome: "Unknown outcome"
            case .committedLocally: "Committed, but not confirmed by another site"
            case .queryTimeout: "The query took too long"
            case .database: "MariaDB failed"
            case .storageFull: "MariaDB has no space left"
            case .internalError: "The agent failed"
            case .other: "The request failed"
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
    /// The primary key assigned to an insert that is or may be committed.
    var id: PrimaryKeyValue?
    /// A position that includes a write which is committed only locally.
    var gtid: String?
    /// The zero-based index of the transaction's operation that failed.
    var operation: Int?
    var retryAfterSeconds: Int?

    init(_ kind: Kind, status: Int, _ detail: String, id: PrimaryKeyValue? = nil, retryAfterSeconds: Int? = nil) {
        self.kind = kind
        self.title = kind.title
        self.status = status
        self.detail = detail
        self.id = id
        self.retryAfterSeconds = retryAfterSeconds
    }

    enum CodingKeys: String, CodingKey {
        case kind = "type"
        case title, status, detail, errno, id, gtid, operation
        case sqlState = "sqlstate"
        case retryAfterSeconds = "retry_after_seconds"
    }
}

extension HTTPProblem.Kind {
    private static let prefix = "urn:wolfscale:problem:"

    var urn: String { Self.prefix + rawValue }

    init(from decoder: any Decoder) throws {
        self = Self(rawValue: String(try String(from: decoder).dropFirst(Self.prefix.count))) ?? .other
    }

    func encode(to encoder: any Encoder) throws { try urn.encode(to: encoder) }
}

extension HTTPProblem {
    static func badRequest(_ detail: String) -> HTTPProblem { HTTPProblem(.badRequest, status: 400, detail) }

    static func unavailable(_ detail: String, retryAfterSeconds: Int) -> HTTPProblem {
        HTTPProblem(.unavailable, status: 503, detail, retryAfterSeconds: max(1, retryAfterSeconds))
    }

    static let overloaded: HTTPProblem = .unavailable(
        "This node has reached its limit of requests in flight. Nothing was executed; try again in a second.",
        retryAfterSeconds: 1)

    var response: Response {
        var headers: HTTPFields = [.contentType: "application/problem+json"]
        if let retryAfterSeconds { headers[.retryAfter] = String(retryAfterSeconds) }
        if status == 401 { headers[.wwwAuthenticate] = "Bearer realm=\"wolfscale\"" }
        return JSONResponseBuilder.json(self, status: HTTPResponse.Status(code: status), headers: headers)
    }
}

enum JSONResponseBuilder {
    /// A JSON response with sorted keys, so that responses are easy to read and compare.
    static func json(
        _ value: some Encodable, status: HTTPResponse.Status = .ok, headers: HTTPFields = [:]
    ) -> Response {
        var headers = headers
        if headers[.contentType] == nil { headers[.contentType] = "application/json" }
        headers[.cacheControl] = "no-store"
        do {
            let data = try JSONEncoder.sorted.encode(value)
            return Response(status: status, headers: headers, body: ResponseBody(byteBuffer: ByteBuffer(bytes: data)))
        } catch {
            // Only a NaN in the value can make the encoding fail.
            return Response(status: .internalServerError)
        }
    }
}

extension Response {
    /// Runs a handler, and reports the status code of its response or of the error that it throws.
    static func observingStatus(of handler: () async throws -> Response, onStatus: (Int) -> Void) async throws
        -> Response
    {
        do {
            let response = try await handler()
            onStatus(response.status.code)
            return response
        } catch {
            onStatus((error as? HTTPProblem)?.status ?? (error as? any HTTPResponseError)?.status.code ?? 500)
            throw error
        }
    }
}

extension HTTPProblem {
    /// Maps the SQL error of a failed write to an HTTP problem.
    /// - Parameter id: The inserted row's key, with which the client can check an unknown outcome.
    init(_ error: SQLError, id: PrimaryKeyValue? = nil) {
        switch error.kind {
        case .connect:
            self = .unavailable(
                """
                The leader's MariaDB accepts no connections: \(error.description). Try again; if it persists, see \
                `wolfscale status`.
                """, retryAfterSeconds: 1)
        case .busy, .closed:
            self = .unavailable(
                """
                Nothing was executed: \(error.message). Try again; if it persists, look for slow statements, or raise \
                database.pool_size.
                """, retryAfterSeconds: 1)
        case .timeout, .lost, .cancelled:
            self = .unknownOutcome(error.description, id: id)
        case .client:
            self.init(.internalError, status: 500, error.description)
        case .server:
            self = HTTPProblem.server(error)
        }
        if error.errno != 0 {
            errno = error.errno
            sqlState = error.sqlState
        }
    }

    /// - Parameter isKeyed: whether the request has an Idempotency-Key.
    static func unknownOutcome(_ reason: String, id: PrimaryKeyValue? = nil, isKeyed: Bool = false) -> HTTPProblem {
        let advice =
            isKeyed
            ? "Repeat the request with the same Idempotency-Key until it is answered: it is executed once at most."
            : "Read the row by its key at the leader to find out, or send the same write again if a second execution "
                + "does no harm."
        return HTTPProblem(
            .unknownOutcome, status: 504,
            "No confirmation came: \(reason). The write may have been executed already, or may still be when its quorum "
                + "comes. \(advice)",
            id: id)
    }

    /// Maps a server error by its error number, falling back to its SQLSTATE class.
    private static func server(_ error: SQLError) -> HTTPProblem {
        let detail = error.message
        switch error.errno {
        case 1022, 1062, 1169, 1216, 1217, 1451, 1452, 1557, 1586, 1761, 1762:
            return HTTPProblem(.conflict, status: 409, detail)
        case 1044, 1045, 1095, 1142, 1143, 1227, 1370, 1410, 1419, 1698:
            return HTTPProblem(.forbidden, status: 403, detail)
        case 1290 where detail.contains("read-only") || detail.contains("read_only"), 1792, 1836:
            return HTTPProblem(
                .retry, status: 503,
                """
                The database has just ceased to be the leader's: \(detail). Try again; the request then goes to the \
                new leader.
                """, retryAfterSeconds: 1
            )
        case _ where error.isTransactionConflict, 1317, 1969:
            return HTTPProblem(.retry, status: 503, detail, retryAfterSeconds: 1)
        // 1047 comes from a Galera node outside the primary component.
        case 1040, 1041, 1047, 1203, 1226, 1461:
            return HTTPProblem(.unavailable, status: 503, detail, retryAfterSeconds: 1)
        case 1021, 1114:
            return HTTPProblem(.storageFull, status: 507, detail)
        case 1051, 1054, 1091, 1146, 1049, 1050, 1060, 1061, 1068, 1007, 1008:
            return HTTPProblem(.badData, status: 422, detail)
        case 1048, 1136, 1210, 1264, 1265, 1292, 1364, 1366, 1367, 1406, 1411, 1690, 3819, 4025, 4038, 4165, 1906:
            return HTTPProblem(.badData, status: 422, detail)
        case _ where error.mixesEngines:
            return HTTPProblem(
                .badData, status: 422,
                "Galera cannot commit changes of InnoDB and of another engine together. Those of InnoDB, and the "
                    + "Idempotency-Key, were rolled back. Those of the other engine may remain, so do not repeat the request."
            )
        case 1046:
            return .badRequest("\(detail): write the table as database.table, or configure database.database")
        case 1390:
            return .badRequest("\(detail): one request takes at most 65,535 values")
        default:
            return byClass(error)
        }
    }

    private static func byClass(_ error: SQLError) -> HTTPProblem {
        switch error.sqlState.prefix(2) {
        case "22": HTTPProblem(.badData, status: 422, error.message)
        case "23": HTTPProblem(.conflict, status: 409, error.message)
        case "28": HTTPProblem(.forbidden, status: 403, error.message)
        case "40": HTTPProblem(.retry, status: 503, error.message, retryAfterSeconds: 1)
        case "42": .badRequest(error.message)
        case "45": HTTPProblem(.badData, status: 422, error.message)  // SIGNAL of a trigger
        default: HTTPProblem(.database, status: 500, error.message)
        }
    }
}

extension SQLError {
    /// Whether a Galera node has refused to commit a transaction that changed tables of several engines.
    var mixesEngines: Bool { errno == 1180 && message.hasPrefix("Transactional commit not supported") }
}

extension String {
    /// The text with a final full stop, so that another sentence can follow it in a problem's detail.
    var withFullStop: String { hasSuffix(".") ? self : self + "." }
}
