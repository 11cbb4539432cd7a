import APIModel
import ClusterCore
import ControlPlaneSupport
import GaleraModel
import Platform
import Probes
import Replication
import Testing

@testable import Galera

/// A primary site that commits while its binlog stream delivers nothing, and its GTIDs claim that all is shipped.
@NodeLoop @Suite struct StoppedStreamTests {
    private static let ordinaryPrimary: ModelBridge.Layout = .init(sizes: [1, 1], ordinaryServers: [0])
    private static let shipped: [Int] = Array(1...5)

    private static func withShippedRows(
        _ layout: ModelBridge.Layout = ordinaryPrimary,
        _ test: @escaping @NodeLoop (ModelBridge, ModelSite, ModelSite) async throws -> Void
    ) async throws {
        try await ModelBridge.with(layout) { bridge, a, b in
            for id in shipped { try a.insert(id) }
            try await bridge.expectRows(shipped)
            try await test(bridge, a, b)
        }
    }

    @Test(arguments: [false, true], [2, 20])
    func writesAfterAResetAreShipped(hasRotated: Bool, writes: Int) async throws {
        try await Self.withShippedRows { bridge, a, _ in
            if hasRotated { a.nodes[0].purgeBinlogs() }
            try await bridge.clock.sleep(for: .seconds(2))
            a.nodes[0].resetBinlog()
            try await bridge.clock.sleep(for: .seconds(1))
            let later: [Int] = Array(6..<6 + writes)
            for id in later { try a.insert(id) }
            try await bridge.wait("the last row has arrived") { bridge.hasEqualRows }
            try await bridge.expectRows(Self.shipped + later)
            #expect(bridge.primary === a)
        }
    }

    @Test(arguments: [false, true], [2, 20])
    func aResetWithoutTheAgentIsNotTakenForARestore(hasRotated: Bool, writes: Int) async throws {
        try await Self.withShippedRows { bridge, a, _ in
            if hasRotated { a.nodes[0].purgeBinlogs() }
            try await bridge.clock.sleep(for: .seconds(2))
            a.kill()
            a.nodes[0].resetBinlog()
            let later: [Int] = Array(6..<6 + writes)
            for id in later { try a.insert(id) }
            try a.start()
            try await bridge.wait("the last row has arrived") { bridge.hasEqualRows }
            try await bridge.expectRows(Self.shipped + later)
            #expect(bridge.primary === a)
        }
    }

    @Test(arguments: [1, 3]) func aGaleraSiteShipsAfterResetMasterOnTheCapturedNode(size: Int) async throws {
        try await Self.withShippedRows(.init(sizes: [size, 1])) { bridge, a, _ in
            try #require(a.nodeInUse).resetBinlog()
            try a.insert(6)
            try await bridge.wait("the row has arrived") { bridge.hasEqualRows }
            try await bridge.expectRows(Self.shipped + [6])
            #expect(bridge.primary === a)
        }
    }

    /// The dump thread hangs, and the new binlog has rotated. So nothing shows a reset, and nothing ends the stream.
    @Test func aStalledStreamIsReportedAndStopsASwitchover() async throws {
        try await Self.withShippedRows { bridge, a, b in
            let (server, file) = (a.nodes[0], try #require(a.backend.capture.intake.source).position.file)
            server.server?.stallBinlogReaders()
            server.resetBinlog()
            for _ in 0..<NodeBinlogOffset(name: file, offset: 0).file { server.purgeBinlogs() }
            try a.insert(6)
            try await bridge.wait("status reports the stream", within: .seconds(6)) {
                a.backend.problem?.code == .captureInterrupted
            }
            #expect(a.backend.unshipped.atRiskSeconds ?? 0 >= 2)
            await bridge.expectRefusal("may not be in the log", .init(), at: a)
            #expect(b.state == .replica)
        }
    }

    @Test func aSwitchoverRightAfterResetMasterLosesNothing() async throws {
        try await Self.withShippedRows { bridge, a, _ in
            a.nodes[0].server?.stallBinlogReaders()
            a.nodes[0].resetBinlog()
            try a.insert(6)
            await #expect(throws: AdministrationError.self) { try await bridge.switchOver(.init(), at: a) }
            try await bridge.wait("the row has arrived") { bridge.hasEqualRows }
            try await bridge.expectRows(Self.shipped + [6])
        }
    }

    /// Each case has the binlog's end, the stream's offset and its heartbeats at probes half a second apart.
    @Test(
        arguments: [
            // An idle server, a stream that is behind but moves, and one that is ahead of each probe.
            ([9, 9, 9, 9], [9, 9, 9, 9], 1, false, nil), ([9, 9, 9, 9], [1, 2, 3, 4], 0, false, nil),
            ([1, 2, 3, 4], [2, 3, 4, 5], 0, false, nil),
            // A write that has not arrived at one probe.
            ([5, 9, 9, 9], [5, 5, 9, 9], 1, false, nil),
            // A server that searches its binlog sends no heartbeats.
            ([9, 9, 9, 9], [4, 4, 4, 4], 0, true, nil),
            ([9, 9, 9, 9], [4, 4, 4, 4], 1, true, .eventsWithheld),
            ([5, 2, 2, 2], [5, 5, 5, 5], 1, true, .binlogReset),
            ([5, 2, 5_000, 9_000], [5, 5, 5, 5], 0, true, .binlogReset),
        ] as [([UInt64], [UInt64], UInt64, Bool, BinlogStreamProgress.Fault?)])
    func offsetsShowWhetherAStreamHasStopped(
        ends: [UInt64], offsets: [UInt64], heartbeatsPerProbe: UInt64, isStalled: Bool,
        fault: BinlogStreamProgress.Fault?
    ) {
        var progress: BinlogStreamProgress = BinlogStreamProgress()
        for (index, (end, offset)) in zip(ends, offsets).enumerated() {
            progress.probed(
                binlogEnd: NodeBinlogOffset(name: "binlog.000001", offset: end),
                stream: NodeBinlogOffset(name: "binlog.000001", offset: offset),
                heartbeats: UInt64(index) * heartbeatsPerProbe, now: .zero + .milliseconds(500 * index))
        }
        #expect(progress.isStalled == isStalled)
        #expect(progress.fault == fault)
    }
}
