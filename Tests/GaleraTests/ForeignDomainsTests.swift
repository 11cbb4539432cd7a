import ClusterCore
import Probes
import Testing

@testable import Galera

@Suite struct ForeignDomainsTests {
    private func position(_ text: String) -> GTIDPosition { GTIDPosition(text) ?? GTIDPosition() }

    @Test func onlyWhatAllNodesHoldOutsideTheKnownDomainsIsForeign() {
        let nodes = [
            galeraNode(binlog: "0-7-12,1-101-50,2-201-9,5-101-1,77-101-3,1003-101-2", localDomain: 77),
            galeraNode(binlog: "0-7-10,1-101-50,2-201-9,77-101-3,1003-101-2", localDomain: 1_002),
        ]
        #expect(ForeignGTIDDomainTracker.held(by: nodes, clusters: [1, 2]) == position("0-7-10"))
    }

    @Test func aReplicatedDomainIsForeignEvenIfANodeUsesItLocally() {
        let node = galeraNode(binlog: "0-7-12", replicated: "0-7-12", localDomain: 0)
        #expect(ForeignGTIDDomainTracker.held(by: [node], clusters: [1, 2]) == position("0-7-12"))
    }

    @Test func aSiteSharesADomainOnlyIfItHasItFromTheSameHistory() {
        func shared(_ sites: (held: String, replicated: String)...) -> String {
            let sites = sites.map {
                ForeignGTIDDomainTracker.SitePositions(held: [position($0.held)], replicated: position($0.replicated))
            }
            return ForeignGTIDDomainTracker.shared(position("0-9-100"), with: sites).description
        }
        #expect(shared(("0-7-5000", "")) == "")
        #expect(shared(("0-7-5000", "0-9-90")) == "0-9-90")
        // It was made from a physical copy.
        #expect(shared(("0-9-100", "")) == "0-9-100")
        #expect(shared(("0-9-100", "0-9-100"), ("", "")) == "")
    }

    @Test func whatIsOlderThanTheBridgeOrReachesTheOtherSiteRaisesNoAlarm() {
        var domains = ForeignGTIDDomainTracker()
        func unshipped(_ held: String, other: String, at seconds: Double) -> [String] {
            domains.unshipped(
                position(held), baseline: position("0-7-10"), otherSite: position(other), now: instant(seconds: seconds)
            ).map(\.description)
        }
        #expect(unshipped("0-7-10", other: "", at: 0) == [])
        #expect(unshipped("0-7-11", other: "", at: 1) == ["0-7-11"])
        // The other site replicates from the same server, always a little behind.
        for second in 2...40 {
            #expect(unshipped("0-7-\(second + 10)", other: "0-7-\(second + 9)", at: Double(second)) == [])
        }
        #expect(unshipped("0-7-60", other: "0-7-49", at: 51) == ["0-7-60"])
    }
}
