import ClusterCore
import Testing

@testable import Galera

/// After a rolling schema change with RSU, each site must not send the administrator to the other one.
@Suite struct LocalTransactionsTests {
    private func held(_ text: String) throws -> GTIDPosition { try #require(GTIDPosition(text)) }

    private func warnings(_ own: [String], _ other: [String]) throws -> [String] {
        try NodeLocalWriteDetector.warnings(
            own.enumerated().map { ("a\($0 + 1)", try held($1)) }, clusters: [1, 2], otherSite: other.map(held))
    }

    @Test func theAdviceIsTheSameAtBothSites() throws {
        let (a, b) = (["1-1-9,1001-1-1", "1-1-9,1002-1-1"], ["1-1-9,2001-2-1", "1-1-9,2002-2-1"])
        #expect(try warnings(a, ["1-1-9,2001-2-1"])[0].hasPrefix("the bridge") && warnings(["1-1-9"], a).isEmpty)
        #expect(try warnings(a, ["1-1-9"])[0].hasSuffix("make it on every node of both sites"))
        let (here, there) = (try warnings(a, b), try warnings(b, a))
        #expect(here[0].hasSuffix("all nodes of both sites have the same schema"))
        #expect(there[0].hasSuffix("all nodes of both sites have the same schema"))
    }

    @Test func aDomainFromBeforeGaleraIsOnAllNodes() throws {
        #expect(try warnings(["0-1-5,1-1-9", "0-1-5,1-1-9"], []).isEmpty)
    }
}
