import APIModel
import ClusterCore
import ControlPlaneSupport
import GaleraModel
import Platform
import Replication
import Testing

@testable import Galera

/// Other programs and people change the nodes, and the fence holds.
@NodeLoop @Suite struct SiteFenceTests {
    @Test func aLiftedFenceIsRestoredAndLoggedAndAFightRaisesAnAlarm() async throws {
        try await ModelBridge.with { bridge, _, standby in
            for time in 1...3 {
                #expect(!standby.backend.warnings.contains { $0.code == .settingConflict }, "before change \(time)")
                standby.nodes[1].server?.liftFence()
                try await bridge.clock.sleep(for: .milliseconds(100))
                #expect(!standby.isWritable)
                try await bridge.clock.sleep(for: .seconds(3))
            }
            #expect(bridge.hasLogged("another client has set read_only = OFF"))
            #expect(standby.status.overview?.cause?.code == .settingConflict)
        }
    }

    @Test func aRestoreByAnyOfSeveralGuardsIsNoticedOnce() {
        var watch = FenceGuardWatch()
        let lists: [[[String?]]] = [
            [["17", "0"], ["18", "0"]], [["17", "0"], ["18", "1"]], [["17", "0"]], [["17", "0"], ["18", "1"]],
            [["17", "1"], ["18", "2"]], [["19", "0"]],
        ]
        #expect(lists.map { watch.noteRestores(in: $0) } == [false, true, false, false, true, false])
    }

    @Test func anOperatorsFiveMinuteCycleIsAFightUntilItStops() {
        var tracker = ReadOnlyDriftTracker()
        func minute(_ count: Int) -> Instant { Instant.zero + .seconds(60 * count) }
        for count in [0, 5, 10, 15] { tracker.recordReversal(at: minute(count)) }
        #expect([15, 20, 24, 26].map { tracker.isInConflict(now: minute($0)) } == [true, true, true, false])
    }

    @Test func theAgentsOwnChangesAreNotReportedAsAnothers() async throws {
        try await ModelBridge.with(ModelBridge.Layout(hasWitness: true)) { bridge, primary, standby in
            try await bridge.switchOver(SwitchoverRequest(), at: primary)
            try await bridge.settle()
            // The lease expires, and nobody else can take over.
            let repairs = bridge.agents.map { bridge.isolate($0) }
            try await bridge.wait("the site is fenced") { !standby.isWritable }
            for repair in repairs { repair() }
            try await bridge.settle()
            standby.nodes[1].shutDown()
            standby.nodes[1].start()
            try await bridge.clock.sleep(for: .seconds(10))
            try await bridge.settle()
            #expect(!bridge.hasLogged("another client"))
        }
    }

    @Test func readOnlyIsUndoneAndLoggedExceptDuringAPause() async throws {
        try await ModelBridge.with { bridge, primary, _ in
            let node = try #require(primary.nodeInUse)
            node.server?.isReadOnly = true
            try await bridge.wait("the node is writable") { node.takesClientWrites }
            #expect(bridge.hasLogged("another client has set read_only = ON"))

            _ = primary.node.peers.setPause(seconds: 120)
            try await bridge.clock.sleep(for: .seconds(1))
            node.server?.isReadOnly = true
            try await bridge.wait("another node is used") { primary.nodeInUse.map { $0 !== node } == true }
            await primary.shutDown()
            try primary.start()
            try await bridge.clock.sleep(for: .seconds(60))
            #expect(!node.takesClientWrites && primary.isWritable)
            try await bridge.wait("the pause ends", within: .seconds(90)) { node.takesClientWrites }
        }
    }

    @Test func aNodeStaysOutOfServiceAcrossRestartsAndSwitchovers() async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [2, 1])) { bridge, primary, standby in
            let node = try #require(primary.nodeInUse)
            let status = try await primary.backend.setService(NodeServiceRequest(node: node.name, inService: false))
            #expect(status.readOnly && !status.inUse && !node.takesClientWrites)
            #expect(primary.backend.availability(of: node.name)?.takesWrites == false)
            #expect(primary.backend.availability(of: nil)?.takesWrites == true)
            let last = try #require(primary.nodes.first { $0 !== node })
            for name in [last.name, "elsewhere"] {
                let result = try? await primary.backend.setService(NodeServiceRequest(node: name, inService: false))
                #expect(result == nil, "\(name)")
            }

            await primary.shutDown()
            try primary.start()
            for (from, to) in [(primary, standby), (standby, primary)] {
                try await bridge.wait("\(to.id) follows") { from.state == .primary && to.state == .replica }
                try await bridge.clock.sleep(for: .seconds(3))
                try await bridge.switchOver(SwitchoverRequest(), at: from)
            }
            try await bridge.clock.sleep(for: .seconds(5))
            #expect(last.takesClientWrites && !node.takesClientWrites)
            #expect(standby.status.overview?.cause?.nextStep.contains("bridge enable \(node.address)` on db1") == true)
            _ = try await primary.backend.setService(NodeServiceRequest(node: "\(node.address)", inService: true))
            #expect(node.takesClientWrites)
        }
    }

    @Test func aStallNamesItsOldestStatementByItsFirstWordOnly() {
        let threads = [
            ["Id": "7", "User": "app", "Time": "90", "Info": "SELECT SLEEP(100)"],
            ["Id": "8", "User": "app", "Time": "9", "Info": "alter user a IDENTIFIED BY 'secret'"],
            ["Id": "2", "User": "system user", "Time": "3", "State": "Waiting for backup lock"],
        ]
        #expect(NodeStallCause.find(in: threads)?.kind == .ddl(verb: "ALTER", thread: "8"))
        #expect(NodeStallCause.find(in: [threads[2]])?.kind == .lock(state: "Waiting for backup lock"))
        #expect(NodeStallCause.find(in: [threads[0]]) == nil)
        let applier = threads[2].merging(["State": "Waiting to execute in isolation"]) { $1 }
        #expect(NodeStallCause.find(in: [applier]) != nil)
    }

    @Test func theAgentsLocalDDLDoesNotExplainAStall() {
        let thread = ["Id": "9", "Time": "30", "Info": "CREATE OR REPLACE TABLE mysql.wolfscale_primary (member INT)"]
        #expect(NodeStallCause.find(in: [thread]) == nil)
    }
}
