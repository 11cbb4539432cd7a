import ClusterCore
import Foundation

@testable import Backups
@testable import Platform

/// A versioned S3 bucket in memory, behind the production client. One thread uses it at a time.
final class SimulatedBucket: @unchecked Sendable {
    struct Faults {
        var pageSize = 1_000
        var hasEmptyPages = false
        var refusesDeletes = false
        /// The percentage of listing pages that are cut off, lack their token, or silently omit keys.
        var brokenPages = 0
        /// After so many requests, all fail. The last one may take effect without an answer.
        var requestsLeft = Int.max
    }

    var faults = Faults()
    /// The versions of each key, the oldest first. Nil content is a delete marker. A version's number is also its time.
    private var versions: [String: [(number: Int, content: [UInt8]?)]] = [:]
    private var clock = 0
    private var random: SplitMix64

    init(seed: UInt64 = 0) { random = SplitMix64(seed: seed) }

    var now: Date { Date(timeIntervalSince1970: Double(clock)) }
    var keys: [String] { versions.filter { $0.value.last?.content != nil }.keys.sorted() }

    func client() throws -> S3Client {
        var client = try S3Client(
            "s3://bucket?endpoint=http://bucket.invalid",
            environment: ["AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b"])
        client.transport = { self.receive($0) }
        return client
    }

    func store(_ key: String, _ content: [UInt8]?) {
        clock += 1
        versions[key, default: []].append((clock, content))
    }

    private func receive(_ call: BlockingHTTPRequest) -> BlockingHTTPRequest.Response {
        faults.requestsLeft -= 1
        if faults.requestsLeft >= 0 { return answer(call) }
        if faults.requestsLeft == -1, Bool.random(using: &random) { _ = answer(call) }
        return error(400, "Interrupted")
    }

    private func answer(_ call: BlockingHTTPRequest) -> BlockingHTTPRequest.Response {
        let url = URLComponents(string: call.url)
        let query = Dictionary(uniqueKeysWithValues: (url?.queryItems ?? []).map { ($0.name, $0.value ?? "") })
        let key = String(url?.path.dropFirst("/bucket/".count) ?? "")
        switch call.method {
        case "DELETE" where faults.refusesDeletes: return error(403, "AccessDenied")
        case "PUT", "DELETE":
            store(key, call.body)
            return BlockingHTTPRequest.Response(status: 200)
        case _ where key.isEmpty: return BlockingHTTPRequest.Response(status: 200, body: Array(list(query).utf8))
        default:
            let version = versions[key]?.last { query["versionId"] ?? "\($0.number)" == "\($0.number)" }
            return version?.content.map { BlockingHTTPRequest.Response(status: 200, body: $0) }
                ?? error(404, "NoSuchKey")
        }
    }

    private func error(_ status: Int, _ code: String) -> BlockingHTTPRequest.Response {
        BlockingHTTPRequest.Response(status: status, body: Array("<Error><Code>\(code)</Code></Error>".utf8))
    }

    private func list(_ query: [String: String]) -> String {
        let listsVersions = query["versions"] != nil
        let keys = versions.keys.filter { $0.hasPrefix(query["prefix"] ?? "") }.sorted()
        let entries = keys.flatMap { key -> [String] in
            let all = versions[key, default: []]
            guard listsVersions else {
                return [all.last?.content == nil ? "" : "<Contents><Key>\(key)</Key></Contents>"]
            }
            return all.reversed().map { number, content in
                let (kind, time) = (
                    content == nil ? "DeleteMarker" : "Version", Date(timeIntervalSince1970: Double(number))
                )
                return
                    "<\(kind)><Key>\(key)</Key><VersionId>\(number)</VersionId><LastModified>\(time.ISO8601Format())</LastModified></\(kind)>"
            }
        }
        let cursor = (query["continuation-token"] ?? query["version-id-marker"]).flatMap {
            Int($0.prefix(while: \.isNumber))
        }
        let start = cursor ?? keys.count { $0 <= query["start-after"] ?? "" }
        let size = Int.random(in: (faults.hasEmptyPages ? 0 : 1)...faults.pageSize, using: &random)
        var page = Array(entries.dropFirst(start).prefix(size))
        let isTruncated = start + page.count < entries.count
        let (root, next) =
            listsVersions
            ? ("ListVersionsResult", "NextVersionIdMarker") : ("ListBucketResult", "NextContinuationToken")
        var ending = (isTruncated ? "<\(next)>\(start + page.count)+/\(random.next())=</\(next)>" : "") + "</\(root)>"
        if Int.random(in: 0..<100, using: &random) < faults.brokenPages {
            switch Int.random(in: 0..<4, using: &random) {
            case 0: ending = ""
            case 1: ending = "</\(root)>"
            default: page.removeAll { _ in Bool.random(using: &random) }
            }
        }
        return "<\(root)><IsTruncated>\(isTruncated)</IsTruncated>" + page.joined() + ending
    }
}
