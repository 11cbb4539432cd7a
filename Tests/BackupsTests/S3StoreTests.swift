import LabSupport
import Synchronization
import Testing

@testable import Backups

/// What buckets answer besides success. Signatures are checked by the tests with real servers.
@Suite struct S3StoreTests {
    private func withBucket(_ answers: [(status: Int, text: String)], _ body: (S3Store) throws -> Void) throws {
        let left = Mutex(answers)
        let server = try StubHTTPServer { _ in left.withLock { $0.isEmpty ? (403, "") : $0.removeFirst() } }
        defer { withExtendedLifetime(server) {} }
        try body(
            S3Store(
                "s3://bucket?endpoint=\(server.address)",
                environment: ["AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret"]))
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

    @Test func theRightRegionIsNamed() throws {
        let error = "<Error><Code>AuthorizationHeaderMalformed</Code><Region>eu-west-1</Region></Error>"
        try withBucket([(400, error)]) { store in
            let error = #expect(throws: BackupError.self) { try store.list("") }
            #expect(error.map { "\($0)" }?.contains("?region=eu-west-1") == true)
        }
    }
}
