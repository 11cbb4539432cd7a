import ClusterCore
import Testing

@testable import Galera

/// The nodes of one cluster log the same transactions, perhaps with different server ids.
@Suite struct NodeGTIDTests {
    private func name(_ gtid: String, by state: String) throws -> String? {
        try #require(GTIDState(state)).name(of: try #require(GTID(gtid)))?.description
    }

    @Test func aNodeIsAskedForTheNameThatItGave() throws {
        #expect(try name("1-101-6", by: "0-1-5,1-1-9") == "1-1-6")
        #expect(try name("1-1-6", by: "1-101-9") == "1-101-6")
        #expect(try name("1-101-6", by: "1-101-9") == "1-101-6")
    }

    @Test func aNodeThatChangedItsServerIDHasBothNames() throws {
        #expect(try name("1-1-5", by: "1-1-5,1-101-9") == "1-1-5")
        #expect(try name("1-7-4", by: "1-1-5,1-101-9") == "1-1-4")
        #expect(try name("1-7-6", by: "1-1-5,1-101-9") == "1-101-6")
    }

    @Test func whatANodeDoesNotKnowIsNotNamed() throws {
        #expect(try name("2-201-6", by: "1-101-9") == nil)
        #expect(try name("1-101-10", by: "1-1-9") == "1-101-10", "it is late, and says so itself")
    }
}
