import LabSupport
import Synchronization
import Testing

@testable import Backups

/// What buckets answer besides success. Signatures are checked by the tests with real servers.
@Suite struct S3StoreTests {
    private func withBucket(_ answers: [(status: Int, text: String)], _ body: (S3BackupStore) throws -> Void) throws {
        let left = Mutex(answers)
        let server = try StubHTTPServer { _ in left.withLock { $0.isEmpty ? (403, "") : $0.removeFirst() } }
        defer { withExtendedLifetime(server) {} }
        try body(
            S3BackupStore(
                client: S3Client(
                    "s3://bucket?endpoint=\(server.address)",
                    environment: ["AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret"])))
        #expect(left.withLock { $0.isEmpty })
    }

    private func page(_ name: String, hasMore: Bool) -> (Int, String) {
        let content = "<IsTruncated>\(hasMore)</IsTruncated><Contents><Key>\(name)</Key></Contents>"
        return (200, "<ListBucketResult>\(content)</ListBucketResult>")
    }

    @Test(arguments: [(200, "InternalError"), (400, "RequestTimeout"), (307, "TemporaryRedirect"), (503, "SlowDown")])
    func aListGoesOnAfterAPassingError(status: Int, code: String) throws {
        let error = (status, "<Error><Code>\(code)</Code></Error>")
        try withBucket([page("a", hasMore: true), error, page("b", hasMore: false)]) {
            let names = try $0.list("")
            #expect(names == ["a", "b"])
        }
    }

    @Test func anErrorWithinASuccessIsNotStored() throws {
        try withBucket([(200, "<Error><Code>InternalError</Code></Error>"), (200, "")]) { try $0.put("a", []) }
    }

    @Test func somebodyElsesPageIsNoEmptyList() throws {
        try withBucket([(200, "<html>log in</html>")]) { store in
            #expect(throws: BackupError.self) { try store.list("") }
        }
    }

    @Test(arguments: [
        "<IsTruncated>true</IsTruncated></ListBucketResult>", "</ListBucketResult>", "<IsTruncated>false</IsTruncated>",
    ])
    func aListingWithoutAnEndIsAnError(rest: String) throws {
        try withBucket([page("a", hasMore: true), (200, "<ListBucketResult>" + rest)]) { store in
            #expect(throws: BackupError.self) { try store.list("") }
        }
    }

    @Test(arguments: [("", "Enabled", false), ("", "Disabled", true), ("other/", "Enabled", true)])
    func aVersionedBucketNeedsALifecycleRule(prefix: String, status: String, keeps: Bool) throws {
        let versioning = (200, "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")
        let rule = "<Filter><Prefix>\(prefix)</Prefix></Filter><Status>\(status)</Status><NoncurrentVersionExpiration/>"
        try withBucket([versioning, (200, "<LifecycleConfiguration><Rule>\(rule)</Rule></LifecycleConfiguration>")]) {
            let found = try $0.keepsDeletedObjects()
            #expect(found == keeps)
        }
    }

    @Test func theRightRegionIsNamed() throws {
        let error = "<Error><Code>AuthorizationHeaderMalformed</Code><Region>eu-west-1</Region></Error>"
        try withBucket([(400, error)]) { store in
            let error = #expect(throws: BackupError.self) { try store.list("") }
            #expect(error.map { "\($0)" }?.contains("?region=eu-west-1") == true)
        }
    }
}
