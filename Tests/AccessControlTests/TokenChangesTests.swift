import API
import ClusterCore
import Foundation
import Testing

@testable import AccessControl

@Suite struct TokenChangesTests {
    @Test func newAndRevokedTokensAreNamedWithTheirRole() throws {
        var book = APITokenRegistry()
        let now = Date()
        _ = try book.create(name: "ops", role: .admin, expires: nil, now: now)
        let first = book.records
        #expect(APITokenSync.changes(from: [], to: first) == ["the API has a new token: ops, with the role admin"])
        _ = try book.revoke("ops", now: now)
        #expect(APITokenSync.changes(from: first, to: book.records) == ["the API's token ops (admin) was revoked"])
        #expect(APITokenSync.changes(from: book.records, to: book.records).isEmpty)
    }

    @Test func aLostListIsSentAgainAfterASecondAndThenLessOften() {
        var schedule = APITokenSyncBackoff()
        func sends(_ own: String, during seconds: Range<Int>) -> [Int] {
            seconds.filter { schedule.claim(own: own, theirs: "old", now: Instant.zero + .seconds($0)) }
        }
        #expect(sends("new", during: 0..<47) == [0, 1, 3, 7, 15, 30, 45])
        #expect(sends("newer", during: 47..<52) == [47, 48, 50])
    }
}
