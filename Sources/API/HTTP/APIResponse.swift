import Foundation
import Hummingbird

enum APIResponse {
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
            onStatus((error as? Problem)?.status ?? (error as? any HTTPResponseError)?.status.code ?? 500)
            throw error
        }
    }
}
