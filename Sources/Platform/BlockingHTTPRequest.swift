import CCurl
import Foundation

/// A blocking HTTP request, made with libcurl.
package struct BlockingHTTPRequest {
    package let method: String
    package let url: String
    package let body: [UInt8]?
    package var headers: [String: String] = [:]
    package var connectSeconds = 10
    /// The limit for the whole request; 0 for none.
    package var timeoutSeconds: Int = 0
    /// Whether the body of the response is dropped, so that it cannot fill the memory.
    package var discardsResponse: Bool = false

    /// How long a request without `timeoutSeconds` may stall before it is aborted.
    package var stallSeconds: Int = 30

    package init(_ method: String, _ url: String, body: [UInt8]? = nil) {
        (self.method, self.url, self.body) = (method, url, body)
    }

    package struct Response {
        /// The HTTP status; 0 if no response arrived.
        package var status = 0
        package var body: [UInt8] = []
        /// The transport error, if no response arrived.
        package var failure: String?

        package var isSuccess: Bool { (200..<300).contains(status) }
        /// The beginning of the body, enough for any error.
        package var text: String { String(decoding: body.prefix(2_000), as: UTF8.self) }
    }

    /// Percent-encodes everything but the unreserved characters of RFC 3986.
    package static func encode(_ text: String) -> String {
        text.addingPercentEncoding(withAllowedCharacters: unreserved) ?? text
    }

    /// A query string or form, sorted by name.
    package static func encode(_ parameters: [String: String]) -> String {
        parameters.sorted { $0.key < $1.key }.map { "\($0.key)=\(encode($0.value))" }.joined(separator: "&")
    }

    private static let unreserved = CharacterSet(
        charactersIn: "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-._~")

    private final class ResponseBuffer {
        var bytes: [UInt8] = []
        var discards: Bool = false
    }

    package func run() -> Response {
        guard let curl = curl_easy_init() else { return Response(failure: "libcurl cannot be used") }
        defer { curl_easy_cleanup(curl) }
        wolfscale_curl_text(curl, CURLOPT_URL, url)
        wolfscale_curl_text(curl, CURLOPT_CUSTOMREQUEST, method)
        wolfscale_curl_number(curl, CURLOPT_NOSIGNAL, 1)
        // OpenSSL and the curl command honour this variable, but libcurl only knows the path that it was built with.
        if let authorities = ProcessInfo.processInfo.environment["SSL_CERT_FILE"], !authorities.isEmpty {
            wolfscale_curl_text(curl, CURLOPT_CAINFO, authorities)
        }
        wolfscale_curl_number(curl, CURLOPT_CONNECTTIMEOUT, connectSeconds)
        wolfscale_curl_number(curl, CURLOPT_TIMEOUT, timeoutSeconds)
        // Some servers never send `100 Continue`, so the wait for it is short.
        wolfscale_curl_number(curl, CURLOPT_EXPECT_100_TIMEOUT_MS, 200)
        // libcurl counts the wait for a slow server's response as a stall, which would cut the timeout short.
        if timeoutSeconds == 0 {
            wolfscale_curl_number(curl, CURLOPT_LOW_SPEED_LIMIT, 1)
            wolfscale_curl_number(curl, CURLOPT_LOW_SPEED_TIME, stallSeconds)
        }
        var list: UnsafeMutablePointer<curl_slist>?
        for (name, value) in headers { list = curl_slist_append(list, "\(name): \(value)") }
        defer { curl_slist_free_all(list) }
        wolfscale_curl_pointer(curl, CURLOPT_HTTPHEADER, list)
        let sink = ResponseBuffer()
        sink.discards = discardsResponse
        wolfscale_curl_receive(
            curl,
            { bytes, size, count, context in
                guard let bytes, let context else { return 0 }
                let sink = Unmanaged<ResponseBuffer>.fromOpaque(context).takeUnretainedValue()
                if !sink.discards { sink.bytes += UnsafeRawBufferPointer(start: bytes, count: size * count) }
                return size * count
            }, Unmanaged.passUnretained(sink).toOpaque())
        let code = (body ?? []).withUnsafeBytes { bytes in
            if body != nil {
                wolfscale_curl_number(curl, CURLOPT_POSTFIELDSIZE, bytes.count)
                wolfscale_curl_pointer(curl, CURLOPT_POSTFIELDS, bytes.baseAddress)
            }
            return curl_easy_perform(curl)
        }
        guard code == CURLE_OK else { return Response(failure: String(cString: curl_easy_strerror(code))) }
        return Response(status: wolfscale_curl_status(curl), body: sink.bytes)
    }
}
