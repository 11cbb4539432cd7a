import ClusterCore
import Cryptography
import Foundation
import Platform

/// Signs requests to one S3 bucket, sends them, and retries transient failures. Calls block.
struct S3Client: Sendable {
    let endpoint: URL
    /// The beginning of every object key; empty, or ending in a slash.
    let prefix: String
    private let bucket: String
    private let region: String
    private let keys: S3CredentialProvider
    /// Sends a signed request. Tests replace it with a simulated bucket.
    var transport: @Sendable (BlockingHTTPRequest) -> BlockingHTTPRequest.Response = { $0.run() }

    /// A transfer may belong to a backup that has taken hours, so it is retried for long. Other requests come first in every
    /// command, and report a wrong address quickly.
    static let transferTimeout = Duration.seconds(300)

    /// - Parameters:
    ///   - address: `s3://bucket/prefix`; `?endpoint=https://minio:9000&region=eu-central-1` for others than Amazon.
    ///   - environment: see ``S3CredentialProvider``.
    init(_ address: String, environment: [String: String]) throws(BackupError) {
        guard let parts = URLComponents(string: address), parts.scheme == "s3", let bucket = parts.host, !bucket.isEmpty
        else { throw BackupError("\(address) is not the address of a bucket; write s3://BUCKET/PREFIX") }
        let options = Dictionary((parts.queryItems ?? []).map { ($0.name, $0.value ?? "") }) { $1 }
        if let unknown = options.keys.first(where: { !["endpoint", "region"].contains($0) }) {
            throw BackupError("\(address): unknown option \(unknown); there are endpoint and region")
        }
        region = options["region"] ?? environment["AWS_REGION"] ?? "us-east-1"
        keys = try S3CredentialProvider(environment, region: region)
        let text = options["endpoint"] ?? environment["AWS_ENDPOINT_URL"] ?? "https://s3.\(region).amazonaws.com"
        guard let endpoint = URL(string: text), endpoint.host != nil, ["http", "https"].contains(endpoint.scheme) else {
            throw BackupError("\(text) is not an endpoint; write https://HOST:PORT")
        }
        self.endpoint = endpoint
        self.bucket = bucket
        let path = parts.path.split(separator: "/").joined(separator: "/")
        prefix = path.isEmpty ? "" : path + "/"
    }

    /// - Parameter accepting: Error statuses that are returned instead of thrown.
    @discardableResult
    func request(
        _ method: String, object: String? = nil, query: [String: String] = [:], body: [UInt8]? = nil,
        range: String? = nil, accepting: Set<Int> = [], retryingFor timeout: Duration = .seconds(4)
    ) throws(BackupError) -> BlockingHTTPRequest.Response {
        let deadline = ContinuousClock.now + timeout
        var pause = 0.5
        while true {
            var call = signed(method, object, query, body, key: try keys.current(), at: Date())
            call.headers["range"] = range
            let answer = transport(call)
            let isObject = method == "GET" && object != nil
            // S3 can report an error in the body of a successful response.
            if answer.isSuccess, isObject || !answer.text.contains("<Error>") { return answer }
            if accepting.contains(answer.status) { return answer }
            let isTransient =
                answer.isSuccess || answer.status >= 500 || [0, 307, 408, 429].contains(answer.status)
                || answer.xml?["Code"] == "RequestTimeout"
            guard isTransient, ContinuousClock.now < deadline else {
                throw BackupError("\(method) \(object ?? bucket): \(problem(answer))")
            }
            Thread.sleep(forTimeInterval: pause)
            pause = min(pause * 2, 10)
        }
    }

    /// AWS Signature Version 4. libcurl could do this, but 8.14 signs the `+` of continuation tokens wrongly.
    private func signed(
        _ method: String, _ object: String?, _ parameters: [String: String], _ body: [UInt8]?, key: S3Credentials,
        at date: Date
    ) -> BlockingHTTPRequest {
        let segments = "\(endpoint.path)/\(bucket)/\(object.map { prefix + $0 } ?? "")".split(separator: "/")
        let path = segments.map { "/" + BlockingHTTPRequest.encode(String($0)) }.joined()
        let query = BlockingHTTPRequest.encode(parameters)
        let origin = endpoint.absoluteString.split(separator: "/")
        let time = date.formatted(Date.ISO8601FormatStyle(dateSeparator: .omitted, timeSeparator: .omitted))
        let contentHash = CryptoHash.sha256(body ?? []).hex

        var call = BlockingHTTPRequest(
            method, "\(origin[0])//\(origin[1])\(path)\(query.isEmpty ? "" : "?")\(query)", body: body)
        call.headers = [
            "host": String(origin[1]), "content-type": "application/octet-stream", "x-amz-date": time,
            "x-amz-content-sha256": contentHash,
        ]
        // Buckets with Object Lock require Content-MD5.
        call.headers["content-md5"] = body.flatMap(CryptoHash.md5).map { Data($0).base64EncodedString() }
        call.headers["x-amz-security-token"] = key.token.flatMap { $0.isEmpty ? nil : $0 }

        let headers = call.headers.sorted { $0.key < $1.key }
        let names = headers.map(\.key).joined(separator: ";")
        let canonical = [method, path, query, headers.map { "\($0.key):\($0.value)\n" }.joined(), names, contentHash]
        let scope = [String(time.prefix(8)), region, "s3", "aws4_request"]
        let digest = CryptoHash.sha256(Array(canonical.joined(separator: "\n").utf8)).hex
        let text = "AWS4-HMAC-SHA256\n\(time)\n\(scope.joined(separator: "/"))\n\(digest)"
        let signature = (scope + [text]).reduce(Array("AWS4\(key.secret)".utf8)) {
            CryptoHash.sha256(Array($1.utf8), key: $0)
        }
        call.headers["authorization"] =
            "AWS4-HMAC-SHA256 Credential=\(key.id)/\(scope.joined(separator: "/")), SignedHeaders=\(names), Signature=\(signature.hex)"
        return call
    }

    private func problem(_ answer: BlockingHTTPRequest.Response) -> String {
        if let failure = answer.failure {
            return "\(endpoint) does not answer: \(failure). Check the network, and the endpoint in backup.destination"
        }
        let wanted = answer.xml?["Region"]
        let isElsewhere = [301, 307].contains(answer.status) || wanted.map { $0 != region } == true
        let denial: String = answer.status == 403 ? ". Check the credentials, and what they may do in the bucket" : ""
        let advice = isElsewhere ? ". Name the bucket's region: s3://\(bucket)/…?region=\(wanted ?? "REGION")" : denial
        return "\(endpoint) answers \(answer.status) \(answer.xml?.errorText ?? "")\(advice)"
    }
}
