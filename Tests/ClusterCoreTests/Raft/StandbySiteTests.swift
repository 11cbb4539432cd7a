import ClusterCore
import LabSupport
import Testing

/// 1 to 3 vote at east, 4 to 6 stand by at west, 7 is a witness, and 8 and 9 stand by at north.
@Suite struct StandbySiteTests {
    private static let places = ["east", "east", "east", "west", "west", "west", "cloud", "north", "north"]
    private static func place(_ number: UInt16) -> String { places[Int(number) - 1] }
    private let east = Set([1, 2, 3].map(node))

    private func sites(size: UInt16 = 7, arbiter: Bool = true) -> TestCluster {
        var membership = Membership(
            (1...size).map { number in
                var member = member(number, number <= 3 ? .voter : number == 7 ? .witness : .learner)
                member.site = Self.place(number)
                return member
            })
        membership.arbiter = arbiter ? node(7) : nil
        var cluster = TestCluster(membership)
        cluster.elect(1)
        cluster.pass(500)
        cluster.batchesSent = [:]
        return cluster
    }

    private func write(_ count: Int, _ cluster: inout TestCluster) throws {
        for _ in 0..<count {
            try cluster.propose(at: 1)
            cluster.pass(10)
        }
    }

    private func confirming(_ cluster: TestCluster) -> [UInt16] {
        cluster.nodes.filter { $0.value.raft.mayConfirm(cluster.now) }.map(\.key.rawValue).sorted()
    }

    private func sentByLeader(to numbers: ClosedRange<UInt16>, _ cluster: TestCluster) -> Int {
        numbers.reduce(0) { $0 + (cluster.batchesSent[node(1)]?[node($1)] ?? 0) }
    }

    // MARK: Feeders

    @Test func eachBatchGoesToEachSiteOnce() throws {
        var cluster = sites(size: 9)
        try write(100, &cluster)
        #expect(sentByLeader(to: 4...6, cluster) == 100)
        #expect(sentByLeader(to: 8...9, cluster) == 100)
        #expect((4...9).allSatisfy { cluster[$0].committed == cluster[1].committed })
    }

    @Test(arguments: [false, true]) func aFeederIsReplaced(whoseDiskHangs: Bool) throws {
        var cluster = sites()
        #expect(cluster[6].feeder == node(4))
        if whoseDiskHangs { cluster.holdDisk(of: 4, true) } else { cluster.cutOff = [node(4)] }
        try write(whoseDiskHangs ? 330 : 50, &cluster)
        cluster.batchesSent = [:]
        try write(20, &cluster)
        #expect(sentByLeader(to: 5...6, cluster) == 20)
        #expect((5...6).allSatisfy { cluster[$0].committed == cluster[1].committed })
    }

    @Test func theLeaderFeedsWhomTheFeederCannotReach() throws {
        var cluster = sites()
        cluster.line = { Set([$0, $1]) == [4, 6] ? nil : 0 }
        try write(50, &cluster)
        #expect(cluster[6].feeder == nil)
        #expect(cluster[6].committed == cluster[1].committed)
    }

    @Test func theLeaderFeedsMembersOfAnOlderRelease() throws {
        var cluster = sites()
        cluster.isLost = { if case .standby = $0 { true } else { false } }
        try write(100, &cluster)
        #expect((4...6).allSatisfy { cluster[$0].committed == cluster[1].committed })
    }

    // MARK: Takeovers

    @Test func theHostWithMostOfTheLogTakesOver() throws {
        var cluster = sites()
        cluster.cutOff = [node(4), node(5)]
        try write(50, &cluster)
        cluster.cutOff = east
        cluster.pass(500)
        #expect(confirming(cluster) == [6])
        #expect(cluster[4].membership.primarySite == "west")
        #expect(cluster[4].committed > cluster[1].committed)
    }

    @Test(arguments: ["west", "cloud"]) func oneCutLineChangesNothing(to other: String) {
        var cluster = sites()
        cluster.line = { Set([$0, $1].map(Self.place)) == ["east", other] ? nil : 0 }
        cluster.pass(3_000)
        #expect(confirming(cluster) == [1])
        #expect(cluster[1].term == Term(1))
    }

    @Test func aSiteThatIsCutOffElectsNobody() {
        var cluster = sites()
        cluster.cutOff = Set((4...7).map(node))
        cluster.pass(3_000)
        #expect(cluster.leader == nil)
        #expect(cluster[1].term == Term(1))
    }

    enum Uncertainty: CaseIterable { case noArbiter, arbiterLost, survivor, justStarted, farBehind, minority }

    @Test(arguments: Uncertainty.allCases) func inDoubtAPersonDecides(_ doubt: Uncertainty) throws {
        var cluster = sites(arbiter: doubt != .noArbiter)
        var lost = east
        switch doubt {
        case .noArbiter: break
        case .arbiterLost: lost.insert(node(7))
        case .survivor: lost.remove(node(3))
        case .justStarted: for number: UInt16 in 4...6 { cluster.restart(number) }
        case .minority: lost.formUnion([node(5), node(6)])
        case .farBehind:
            cluster.line = { _, to in Self.place(to) == "west" ? nil : 0 }
            try write(1, &cluster)
            cluster.line = { _, _ in 0 }
            cluster.isLost = \.isBulk
            cluster.pass(61_000)
        }
        cluster.cutOff = lost
        cluster.pass(3_000)
        #expect(cluster.nodes.values.allSatisfy { $0.raft.term.era == 0 })
    }

    /// Lines between sites and hosts break in one direction or both, messages are late, agents restart, and votes move.
    @Test func twoErasNeverConfirmAtOnce() {
        var takeovers: UInt64 = 0
        let rounds = UInt64(Fuzz.rounds(100))
        for seed in 1...rounds {
            var chance = SplitMix64(seed: seed)
            let size: UInt16 = seed % 2 == 0 ? 7 : 9
            var cluster = sites(size: size)
            var newest: UInt64 = 0
            for _ in 0..<20 {
                let lost = chance.below(2) == 0 ? Self.places.randomElement(using: &chance) : nil
                let broken = Set((0..<chance.below(30)).map { _ in UInt16(chance.below(100)) })
                let delayMax: UInt64 = [1, 30, 30, 400][Int(chance.below(4))]
                cluster.line = { from, to in
                    let ends = [from, to].map(Self.place)
                    if broken.contains(from * 10 + to) || ends.count(where: { $0 == lost }) == 1 { return nil }
                    return ends[0] == ends[1] ? 0 : chance.below(delayMax)
                }
                if chance.below(4) == 0 { cluster.restart(1 + UInt16(chance.below(UInt64(size)))) }
                for _ in 0..<chance.below(100) {
                    lead(&cluster, moves: chance.below(300) == 0)
                    cluster.pass(10)
                    let eras = confirming(cluster).map { cluster[$0].term.era }
                    newest = max(newest, eras.max() ?? 0)
                    guard eras.allSatisfy({ $0 == newest }) else {
                        Issue.record(
                            "seed \(seed): \(confirming(cluster)) confirm in the eras \(eras), after \(newest)")
                        return
                    }
                }
            }
            if newest > 0 { takeovers += 1 }
        }
        #expect(takeovers > rounds * 3 / 10)
    }

    /// What a leader's agent does. Raft refuses what comes too early.
    private func lead(_ cluster: inout TestCluster, moves: Bool) {
        guard let leader = cluster.leader else { return }
        let membership = cluster[leader].membership
        if moves { try? cluster.propose(membership.moving(to: leader <= 3 ? "west" : "east"), at: leader) }
        switch VoterMigrationPlanner.next(membership, leader: node(leader), isReady: { _ in true }) {
        case .change(let member): try? cluster.propose(membership.setting(member), at: leader)
        case .handOver:
            let heir = membership.voters.first { $0.site == membership.primarySite }
            cluster.handle(.transferLeadership(to: heir?.number), at: leader)
        case nil: break
        }
    }
}
