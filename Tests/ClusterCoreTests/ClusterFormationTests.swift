import ClusterCore
import Testing

/// The reasons to wait. The simulator's system `formation` checks the protocol under faults.
@Suite struct ClusterFormationTests {
    private static let peers = ["a:1", "b:1", "c:1"]

    private func report(_ address: String, _ change: (inout ClusterFormation.Report) -> Void = { _ in })
        -> ClusterFormation.Report
    {
        var report = ClusterFormation.Report(address: address, peers: Self.peers, epoch: 1)
        change(&report)
        return report
    }

    /// The decision of `own` after two equal rounds.
    private func decision(_ own: ClusterFormation.Report, _ others: ClusterFormation.Report...)
        -> ClusterFormation.Decision
    {
        var formation = ClusterFormation(own)
        _ = formation.decide(others.map { .nonMember($0) })
        return formation.decide(others.map { .nonMember($0) })
    }

    @Test func onlyTheFirstPeerCreatesTheCluster() {
        #expect(decision(report("a:1"), report("b:1"), report("c:1")) == .bootstrap)
        #expect(decision(report("b:1"), report("a:1"), report("c:1")) == .wait(.notFirst(first: "a:1")))
        #expect(
            decision(report("d:1"), report("a:1"), report("b:1"), report("c:1")) == .wait(.notListed(address: "d:1")))
    }

    @Test func oneMemberIsEnoughToJoin() {
        var formation = ClusterFormation(report("a:1"))
        #expect(formation.decide([.unreachable(reason: "down"), .member]) == .join(through: ["c:1"]))
        #expect(formation.report.isJoining)
    }

    @Test func differentConfigurationsCreateNothing() {
        let reversed = report("b:1") { $0.peers.reverse() }
        #expect(
            decision(report("a:1"), reversed, report("c:1"))
                == .wait(.differentPeers(peer: "b:1", peers: reversed.peers))
        )
        #expect(
            decision(report("a:1"), report("b:1"), report("b:1"))
                == .wait(.wrongAddress(peer: "c:1", advertised: "b:1")))
    }

    private func site(_ address: String, hasTables: Bool?) -> ClusterFormation.Report {
        report(address) { ($0.ownDomain, $0.siteHasTables) = (address.unicodeScalars.first?.value, hasTables) }
    }

    @Test(arguments: [false, true]) func theSiteWithDataOrElseTheFirstSiteCreatesABridge(hasTables: Bool) {
        let (witness, b, c) = (report("a:1"), site("b:1", hasTables: false), site("c:1", hasTables: hasTables))
        let waits: ClusterFormation.Decision = .wait(.createdBy(peer: hasTables ? "c:1" : "b:1"))
        #expect(decision(witness, b, c) == waits)
        #expect(decision(b, witness, c) == (hasTables ? waits : .bootstrap))
        #expect(decision(c, witness, b) == (hasTables ? .bootstrap : waits))
    }

    @Test func twoSitesWithDataCreateNothing() {
        #expect(
            decision(site("a:1", hasTables: true), site("b:1", hasTables: true), report("c:1"))
                == .wait(.severalSitesHaveData(peers: ["a:1", "b:1"])))
    }

    @Test func aSiteOfAnEarlierReleaseIsNeitherRivalledNorTakenForEmpty() {
        let (old, witness) = (site("b:1", hasTables: nil), report("c:1"))
        #expect(decision(site("a:1", hasTables: true), old, witness) == .bootstrap)
        #expect(decision(site("a:1", hasTables: false), old, witness) == .wait(.unknownData(peer: "b:1")))
        #expect(
            decision(site("b:1", hasTables: true), site("a:1", hasTables: nil), witness)
                == .wait(.notFirst(first: "a:1")))
    }

    @Test func sitesThatHaveReplicatedNeedAPersonToChooseThePrimary() {
        func site(_ address: String, domain: UInt32, has domains: Set<UInt32>) -> ClusterFormation.Report {
            report(address) { ($0.ownDomain, $0.domains) = (domain, domains) }
        }
        let (first, witness) = (site("a:1", domain: 1, has: [0, 1]), report("c:1"))
        #expect(decision(first, site("b:1", domain: 2, has: [0, 2]), witness) == .bootstrap)
        #expect(decision(first, site("b:1", domain: 2, has: [1, 2]), witness) == .wait(.replicatedBefore(peer: "b:1")))
    }
}
