import Foundation
import Platform
import Synchronization

/// Backups in an S3 bucket. In a versioned bucket, deleting only adds a delete marker; the agent never removes a version.
struct S3BackupStore: BackupStore {
    let client: S3Client

    func put(_ name: String, _ bytes: [UInt8]) throws {
        try client.request("PUT", object: name, body: bytes, retryingFor: S3Client.transferTimeout)
    }

    func get(_ name: String) throws -> [UInt8] {
        try client.request("GET", object: name, retryingFor: S3Client.transferTimeout).body
    }

    func get(_ name: String, firstBytes: Int) throws -> [UInt8] {
        try client.request("GET", object: name, range: "bytes=0-\(firstBytes - 1)").body
    }

    func delete(_ name: String) throws { try client.request("DELETE", object: name, accepting: [404]) }

    /// Asks for the object itself, so that the result does not depend on a listing.
    func has(_ name: String) throws -> Bool {
        let answer = try client.request("GET", object: name, accepting: [403, 404])
        if answer.isSuccess { return true }
        // A caller that may list only a prefix can get 403 for a missing object.
        return try answer.xml?["Code"] != "NoSuchKey" && list(name).contains(name)
    }

    func list(_ prefix: String) throws -> [String] {
        var keys: Set<String> = []
        try client.pages("ListBucketResult", ["list-type": "2", "prefix": client.prefix + prefix]) { page in
            let found = page.all("Contents").compactMap { $0["Key"] }
            keys.formUnion(found)
            if let token = page["NextContinuationToken"], !token.isEmpty { return ["continuation-token": token] }
            return found.last.map { ["start-after": $0] }
        }
        return keys.map(client.name).sorted()
    }

    /// Whether deleted objects stay for ever: the bucket is versioned, and no lifecycle rule expires noncurrent versions.
    func keepsDeletedObjects() throws -> Bool {
        guard try client.request("GET", query: ["versioning": ""]).xml?["Status"] == "Enabled" else { return false }
        let rules = try client.request("GET", query: ["lifecycle": ""], accepting: [404]).xml?.all("Rule") ?? []
        return !rules.contains { rule in
            let prefix = rule["Filter", "Prefix"] ?? rule["Filter", "And", "Prefix"] ?? rule["Prefix"] ?? ""
            let needsTag = rule["Filter", "Tag"] ?? rule["Filter", "And", "Tag"] != nil
            return rule["Status"] == "Enabled" && rule["NoncurrentVersionExpiration"] != nil && !needsTag
                && client.prefix.hasPrefix(prefix)
        }
    }
}

/// A read-only view of a versioned bucket that ignores delete markers, and all versions that were stored after a given time.
final class S3PointInTimeView: BackupStore {
    private let client: S3Client
    private let cutoff: Date
    /// The version id of each listed object.
    private let versions = Mutex<[String: String]>([:])

    init(client: S3Client, cutoff: Date) {
        self.client = client
        self.cutoff = cutoff
    }

    func list(_ prefix: String) throws -> [String] {
        var found: [String: String] = [:]
        try client.pages("ListVersionsResult", ["versions": "", "prefix": client.prefix + prefix]) { page in
            // The versions of a key are listed from the newest to the oldest.
            for version in page.all("Version") {
                guard let name = version["Key"].map(client.name), let id = version["VersionId"],
                    let stored = version["LastModified"].flatMap({ Date(iso8601: $0) })
                else { throw client.incompleteListing }
                if stored <= cutoff, found[name] == nil { found[name] = id }
            }
            return ["key-marker": page["NextKeyMarker"], "version-id-marker": page["NextVersionIdMarker"]]
                .compactMapValues { $0?.isEmpty == false ? $0 : nil }
        }
        versions.withLock { $0.merge(found) { $1 } }
        return found.keys.sorted()
    }

    func has(_ name: String) throws -> Bool { try versions.withLock { $0[name] != nil } || list(name).contains(name) }

    func get(_ name: String) throws -> [UInt8] {
        guard try has(name), let id = versions.withLock({ $0[name] }) else {
            throw BackupError("the bucket has no version of \(name); check whether a lifecycle rule has removed it")
        }
        return try client.request("GET", object: name, query: ["versionId": id], retryingFor: S3Client.transferTimeout)
            .body
    }

    func put(_ name: String, _ bytes: [UInt8]) throws {
        throw BackupError("old versions are read-only; leave out --include-deleted and --stored-before")
    }
    func delete(_ name: String) throws {
        throw BackupError("old versions are read-only; leave out --include-deleted and --stored-before")
    }
}

extension S3Client {
    /// Reads a listing until a page says that it is the last one. Any page may be empty, because delete markers count as entries.
    ///
    /// - Parameter read: Returns the parameters that ask for the next page.
    fileprivate func pages(
        _ root: String, _ query: [String: String], read: (XMLTree) throws -> [String: String]?
    ) throws {
        var cursor: [String: String] = [:]
        var seen: Set = [cursor]
        while true {
            guard let page = try request("GET", query: query.merging(cursor) { $1 }).xml, page.name == root else {
                throw incompleteListing
            }
            let next = try read(page)
            if page["IsTruncated"] == "false" { return }
            guard let next, seen.insert(next).inserted else { throw incompleteListing }
            cursor = next
        }
    }

    fileprivate var incompleteListing: BackupError {
        BackupError(
            """
            \(endpoint) sent a listing that is incomplete or cannot be read; check that the endpoint in \
            backup.destination is an S3 service
            """)
    }

    fileprivate func name(ofKey key: String) -> String { String(key.dropFirst(prefix.count)) }
}
