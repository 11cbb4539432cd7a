import CCurl
import ClusterCore
import Cryptography
import Foundation
import FoundationXML

/// Backups in a bucket, of Amazon or of anybody who speaks its protocol. libcurl signs the requests.
struct S3Store: BackupStore {
    private let endpoint: URL
    private let bucket: String
    private let prefix: String
    private let region: String
    private let keys: BucketKeys

    /// For how long a transfer is tried again while the bucket does not answer: what it belongs to may have taken hours. Lists come
    /// first in every command, and say soon that the address is wrong.
    private static let transferPatience = Duration.seconds(300)
    private static let patience = Duration.seconds(4)

    /// - Parameters:
    ///   - address: `s3://bucket/prefix`; `?endpoint=https://minio:9000&region=eu-central-1` for others than Amazon.
    ///   - environment: see ``BucketKeys``.
    init(_ address: String, environment: [String: String]) throws(BackupError) {
        guard let parts = URLComponents(string: address), parts.scheme == "s3", let bucket = parts.host, !bucket.isEmpty
        else { throw BackupError("\(address) is not the address of a bucket; write s3://BUCKET/PREFIX") }
        keys = try BucketKeys(environment)
        let options = Dictionary((parts.queryItems ?? []).map { ($0.name, $0.value ?? "") }) { $1 }
        if let unknown = options.keys.first(where: { !["endpoint", "region"].contains($0) }) {
            throw BackupError("\(address): unknown option \(unknown); there are endpoint and region")
        }
        region = options["region"] ?? environment["AWS_REGION"] ?? "us-east-1"
        let text = options["endpoint"] ?? environment["AWS_ENDPOINT_URL"] ?? "https://s3.\(region).amazonaws.com"
        guard let endpoint = URL(string: text), endpoint.host != nil, ["http", "https"].contains(endpoint.scheme) else {
            throw BackupError("\(text) is not an endpoint; write https://HOST:PORT")
        }
        self.endpoint = endpoint
        self.bucket = bucket
        let path = parts.path.split(separator: "/").joined(separator: "/")
        prefix = path.isEmpty ? "" : path + "/"
    }

    func put(_ name: String, _ bytes: [UInt8]) throws { _ = try request("PUT", object: name, body: bytes) }

    func get(_ name: String) throws -> [UInt8] { try request("GET", object: name) }

    func delete(_ name: String) throws { _ = try request("DELETE", object: name, missing: []) }

    func list(_ prefix: String) throws -> [String] {
        var names: [String] = []
        var last: String?
        repeat {
            // In the order in which they are signed. The continuation tokens of Amazon have signs that libcurl 8.14 signs wrongly.
            var query = "list-type=2&prefix=\(Self.encode(self.prefix + prefix))"
            if let last { query += "&start-after=\(Self.encode(last))" }
            let page = BucketPage(try request("GET", query: query))
            guard page.isWhole else { throw BackupError("\(endpoint) sent a list that cannot be read") }
            names += page.names.map { String($0.dropFirst(self.prefix.count)) }
            last = page.hasMore ? page.names.last : nil
        } while last != nil
        return names.sorted()
    }

    // MARK: Requests

    private func request(
        _ method: String, object: String? = nil, query: String = "", body: [UInt8]? = nil, missing: [UInt8]? = nil
    ) throws -> [UInt8] {
        let path = object.map {
            "/" + (prefix + $0).split(separator: "/").map { Self.encode(String($0)) }.joined(separator: "/")
        }
        let url =
            endpoint.absoluteString.trimmingSuffix("/") + "/" + bucket + (path ?? "")
            + (query.isEmpty ? "" : "?" + query)
        var problem = ""
        let isTransfer = object != nil && method != "DELETE"
        let deadline = ContinuousClock.now + (isTransfer ? Self.transferPatience : Self.patience)
        var pause = 0.0
        while pause == 0 || ContinuousClock.now < deadline {
            Thread.sleep(forTimeInterval: pause)
            pause = min(max(0.5, pause * 2), 10)
            let answer = try send(method, url, body)
            let isObject = method == "GET" && object != nil
            switch answer.status {
            // A bucket may fail after it has sent its status.
            case 200..<300 where !isObject && answer.text.contains("<Error>"): problem = self.problem(answer)
            case 200..<300: return answer.body
            case 404 where missing != nil: return missing ?? []
            case 0, 307, 408, 429, 500...: problem = self.problem(answer)
            case 400 where answer.text.content(of: "Code") == "RequestTimeout": problem = self.problem(answer)
            default: throw BackupError("\(method) \(object ?? bucket): \(self.problem(answer))")
            }
        }
        throw BackupError("\(method) \(object ?? bucket): \(problem)")
    }

    private func send(_ method: String, _ url: String, _ body: [UInt8]?) throws -> HTTPCall.Answer {
        let key = try keys.current()
        var call = HTTPCall(method, url, body: body)
        call.options = [
            (CURLOPT_AWS_SIGV4, "aws:amz:\(region):s3"), (CURLOPT_USERNAME, key.id), (CURLOPT_PASSWORD, key.secret),
        ]
        call.headers = [
            "Content-Type": "application/octet-stream", "X-Amz-Content-Sha256": Digest.sha256(body ?? []).hex,
        ]
        // Buckets with Object Lock take nothing without it.
        if let body, let digest = Digest.md5(body) { call.headers["Content-MD5"] = Data(digest).base64EncodedString() }
        if let token = key.token { call.headers["X-Amz-Security-Token"] = token }
        return call.run()
    }

    /// What the bucket says of a request that it refused.
    private func problem(_ answer: HTTPCall.Answer) -> String {
        if let failure = answer.failure { return "\(endpoint) does not answer: \(failure)" }
        let reason = ["Code", "Message"].compactMap { answer.text.content(of: $0) }.joined(separator: ": ")
        let wanted = answer.text.content(of: "Region")
        let isElsewhere = [301, 307].contains(answer.status) || wanted.map { $0 != region } == true
        let advice = isElsewhere ? ". Name the bucket's region: s3://\(bucket)/…?region=\(wanted ?? "REGION")" : ""
        return "\(endpoint) answers \(answer.status) \(reason)\(advice)"
    }

    private static func encode(_ text: String) -> String {
        text.addingPercentEncoding(withAllowedCharacters: unreserved) ?? text
    }

    private static let unreserved = CharacterSet(
        charactersIn: "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-._~")
}

extension HTTPCall.Answer {
    /// Enough for any error.
    fileprivate var text: String { String(decoding: body.prefix(2_000), as: UTF8.self) }
}

extension String {
    fileprivate func trimmingSuffix(_ suffix: String) -> String {
        hasSuffix(suffix) ? String(dropLast(suffix.count)) : self
    }

    /// Between the tags of an XML element that has no others in it.
    fileprivate func content(of element: String) -> String? {
        guard let begin = range(of: "<\(element)>"), let end = range(of: "</\(element)>"),
            begin.upperBound <= end.lowerBound
        else { return nil }
        return String(self[begin.upperBound..<end.lowerBound])
    }
}

/// One page of a bucket's list.
private final class BucketPage: NSObject, XMLParserDelegate {
    private(set) var names: [String] = []
    private(set) var hasMore = false
    private(set) var isWhole = false
    private var text = ""

    init(_ bytes: [UInt8]) {
        super.init()
        let parser = XMLParser(data: Data(bytes))
        parser.delegate = self
        if !parser.parse() { isWhole = false }
    }

    func parser(
        _ parser: XMLParser, didStartElement name: String, namespaceURI: String?, qualifiedName: String?,
        attributes: [String: String]
    ) { text = "" }

    func parser(_ parser: XMLParser, foundCharacters characters: String) { text += characters }

    func parser(_ parser: XMLParser, didEndElement name: String, namespaceURI: String?, qualifiedName: String?) {
        switch name {
        case "ListBucketResult": isWhole = true
        case "Key": names.append(text)
        case "IsTruncated": hasMore = text == "true"
        default: break
        }
    }
}
