import APIModel
import ClusterCore
import ControlPlaneSupport
import GaleraModel
import Platform
import Probes
import Reconciler
import Replication
import Testing

@testable import Galera

/// A node's host is still down when its cluster is bootstrapped, and the node rejoins by IST later.
extension PowerCutTests {
    @Test(arguments: [1, 4], ["nothing", "a node restarts", "the agent restarts"])
    func aNodeThatWasAheadIsQuarantinedUntilItHasHadAnSST(lead: Int, meanwhile: String) async throws {
        try await ModelBridge.with { bridge, a, _ in
            let late = try await bridge.bootstrapWithoutLastNode(of: a, aheadBy: lead)
            if meanwhile == "a node restarts" {
                a.nodes[1].shutDown()
                try await bridge.wait("the agent notices") { a.backend.site.usableNodes.count == 1 }
                a.nodes[1].start()
                try await bridge.wait("the node is back") { a.backend.site.usableNodes.count == 2 }
            }
            if meanwhile == "the agent restarts" { await a.shutDown() }
            late.start()
            try await bridge.wait("the node joins") { late.isMember }
            try #require(late.rows != a.nodes[0].rows)
            try a.start()

            try await bridge.waitForInconsistentNode(at: a)
            // On an idle site, the node's higher GTID must not look like a stalled capture.
            let isHidden = try await bridge.clock.wait(upTo: .seconds(10)) {
                a.backend.problem?.code != .nodeInconsistent
            }
            #expect(!isHidden)
            #expect(a.backend.problem?.reason.hasPrefix("\(late.address) rejoined") == true)
            #expect(!late.takesClientWrites && a.backend.site.usableNodes.count == 2)
            try await bridge.commit(7, at: a)

            late.shutDown()
            try await bridge.wait("the alarm ends") { a.backend.problem == nil }
            late.start()
            _ = try await a.backend.retryBridge(acceptingOrphans: false)
            try await bridge.waitForInconsistentNode(at: a)

            late.shutDown()
            late.forgetState()
            late.start()
            try await bridge.expectRows(Array(1...7))
        }
    }

    @Test(arguments: [0, 4])
    func aLateNodeThatWasNotAheadOrReturnsBySSTIsUsed(lead: Int) async throws {
        try await ModelBridge.with { bridge, a, _ in
            let late = try await bridge.bootstrapWithoutLastNode(of: a, aheadBy: lead)
            if lead > 0 { late.forgetState() }
            late.start()
            try await bridge.expectRows(Array(1...6))
            #expect(!bridge.hasLogged("needs an SST"))
        }
    }

    @Test func aLateNodeThatRestartsWhileTheAgentIsDownIsUsed() async throws {
        try await ModelBridge.with { bridge, a, _ in
            let late = try await bridge.bootstrapWithoutLastNode(of: a, aheadBy: 0)
            await a.shutDown()
            for _ in 1...2 {
                late.shutDown()
                late.start()
                try await bridge.wait("the node joins") { late.isMember }
            }
            try a.start()
            try await bridge.expectRows(Array(1...6))
            #expect(!bridge.hasLogged("needs an SST"))
        }
    }

    @Test func aSiteWithOnlyAnInconsistentNodeLeftIsResynchronisedAsTheStandby() async throws {
        try await ModelBridge.with { bridge, a, b in
            let late = try await bridge.bootstrapWithoutLastNode(of: a, aheadBy: 4)
            late.start()
            try await bridge.waitForInconsistentNode(at: a)
            await #expect(throws: (any Error).self) { try await a.backend.retryBridge(acceptingOrphans: true) }
            for node in a.nodes where node !== late { node.shutDown() }
            try await bridge.wait("status advises the retry") {
                a.backend.problem?.advice?.contains("bridge retry --accept-orphans") == true
            }
            let refusal = await #expect(throws: (any Error).self) {
                try await a.backend.retryBridge(acceptingOrphans: true)
            }
            #expect(String(describing: refusal).contains("`wolfscale failover` on \(b.id)"))

            try await bridge.switchOver(SwitchoverRequest(force: true), at: b)
            try await bridge.wait("the other site is the primary") {
                a.cluster.recentReport(of: b.number)?.database == .primary
            }
            _ = try await a.backend.retryBridge(acceptingOrphans: true)
            try await bridge.wait("the site follows") { late.rows == b.galera.rows && a.backend.problem == nil }
            #expect(late.rows.keys.sorted() == Array(0...6))

            a.nodes[0].start()
            try await bridge.waitForInconsistentNode(at: a)
        }
    }

    @Test func theNodesOfAWrongBootstrapNeedAnSSTAfterTheRightOne() async throws {
        try await ModelBridge.with { bridge, a, _ in
            let (behind, right) = (Array(a.nodes.prefix(2)), a.nodes[2])
            try await bridge.sync(a, binlog: true, engine: true)
            for node in behind { node.shutDown() }
            try await bridge.wait("the agent uses the last node") { a.nodeInUse === right && a.isWritable }
            for id in 1...30 { try await bridge.commit(id, at: a) }
            right.cutPower()
            a.galera.bootstrap(without: [right])
            try await bridge.wait("status advises another bootstrap") {
                a.backend.problem?.reason.contains("delete their grastate.dat") == true
            }
            // These use up the seqnos of the first lost commits.
            for _ in 1...2 {
                behind[1].shutDown()
                try await bridge.wait("the agent notices") { a.backend.site.usableNodes.count == 1 }
                behind[1].start()
                try await bridge.wait("the node is back") { a.backend.site.usableNodes.count == 2 }
            }
            a.galera.bootstrap(without: behind)
            try await bridge.wait("the site takes writes") { a.isWritable }

            behind[0].start()
            try await bridge.waitForInconsistentNode(at: a)
            #expect(behind[0].rows != right.rows)
            behind[0].shutDown()
            for node in behind {
                node.forgetState()
                node.start()
            }
            try await bridge.expectRows(Array(1...30))
        }
    }

    @Test(arguments: [false, true]) func aNodeThatGetsAnSSTFromAnInconsistentOneIsInconsistent(isDonor: Bool) {
        var detector = InconsistentNodeDetector()
        func observe(
            _ id: String, among ids: [String], view: UInt64, change: (inout GaleraObservation) -> Void = { _ in }
        ) {
            var seen = GaleraObservation(syncedIn: "uuid", domain: 1)
            (seen.nodeID, seen.view) = (id, GaleraView(id: view, seqno: view))
            seen.members = ids.map { GaleraMember(id: $0, name: $0, address: $0) }
            change(&seen)
            detector.observe(seen, at: id)
        }
        for id in ["good", "bad"] { observe(id, among: ["good", "bad"], view: 2) }
        detector.trustOnly("good")
        observe("bad", among: ["good", "bad", "new"], view: 3) { if isDonor { $0.localState = 2 } }
        observe("new", among: ["good", "bad", "new"], view: 3)
        #expect(detector.isInconsistent("new") == isDonor && !detector.isInconsistent("good"))
    }

    @Test func aStandbyNodeThatWasAheadIsQuarantined() async throws {
        try await ModelBridge.with { bridge, a, b in
            try await bridge.sync(b, binlog: false, engine: false)
            let late = b.nodes[2]
            late.options.syncsEngine = true
            for id in 1...3 { try await bridge.commit(id, at: a) }
            try await bridge.settle()
            b.galera.cutPower()
            b.galera.bootstrap(without: [late])
            try await bridge.wait("the site has caught up") { b.nodes[0].rows == a.galera.rows }
            late.start()
            try await bridge.waitForInconsistentNode(at: b)
        }
    }

    /// The stopped node has synced more than the others, so the runbook bootstraps it. Its binlog shows no crash.
    @Test func aNodeThatWasStoppedJustBeforeTheCutDoesNotLookLikeARestore() async throws {
        try await ModelBridge.with { bridge, a, _ in
            try await bridge.sync(a, binlog: false, engine: false)
            for id in 1...3 { try await bridge.commit(id, at: a) }
            try #require(a.nodes.first { $0 !== a.nodeInUse }).shutDown()
            try await bridge.commit(4, at: a)
            try await bridge.cyclePower(of: a)
            try await bridge.insertWhenWritable(5, at: a)
            try await bridge.expectRows([1, 2, 3, 4, 5])
        }
    }
}

extension ModelBridge {
    /// Cuts the primary site's power when only its last node has synced some commits that the agent has not read. The
    /// others are bootstrapped, and get the rows 1 to 6.
    fileprivate func bootstrapWithoutLastNode(of site: ModelSite, aheadBy lead: Int) async throws -> ModelGaleraNode {
        let late = site.nodes[2]
        try await sync(site, binlog: true, engine: false)
        for node in site.nodes { node.options.syncsBinlog = false }
        site.kill()
        for index in 0..<lead { try site.insert(100 + index) }
        late.catchUp()
        late.sync()
        site.galera.cutPower()
        site.galera.bootstrap(without: [site.nodes[1], late])
        try site.start()
        try await wait("the site takes writes") { site.isWritable && site.backend.problem == nil }
        site.nodes[1].start()
        try await wait("the second node is used") { site.backend.site.usableNodes.count == 2 }
        for id in 1...6 { try await commit(id, at: site) }
        return late
    }

    fileprivate func waitForInconsistentNode(at site: ModelSite) async throws {
        try await wait("status reports the node") { site.backend.problem?.code == .nodeInconsistent }
    }
}
