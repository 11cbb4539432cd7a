import API
import APIModel
import ClusterCore
import Dispatch
import Foundation
import LabSupport
import Logging
import NIOCore
import NIOPosix
import ReplicatedLog
import Testing
import WANLink

@testable import Agent
@testable import Backups
@testable import Keeper
@testable import NodeRuntime

extension NodeContext {
    /// Of the only member of a new cluster, which leads. There is no database.
    static func with(_ test: @NodeLoop (NodeContext) async throws -> Void) async throws {
        let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        var configuration = Configuration()
        (configuration.node.id, configuration.node.bindAddress) = ("db1", "127.0.0.1:0")
        configuration.node.dataDirectory = try Lab.makeFolder("context")
        configuration.backup.destination = configuration.node.dataDirectory + "/backups"
        let directory = try DataDirectory.open(configuration.node.dataDirectory)
        defer { try? FileManager.default.removeItem(atPath: directory.path) }
        let identity = try NewCluster(configuration: configuration, port: 1, logger: logger)
            .make(in: directory.wal, log: LogID(1), holding: nil)
        let network = try await PeerNetwork.start(
            configuration.peerNetwork(logger: logger), identity: nil, on: NodeLoop.eventLoop
        ).get()
        defer { _ = network.close() }
        let replica = try ReplicatedLog(
            StoredLog.open(directory.wal, options: configuration.logOptions(), logger: logger),
            timing: configuration.raftConfiguration(identity.number), codec: configuration.logCodec, now: Consensus.now)
        let consensus = Consensus(
            replica: replica, network: network, threads: .singleton, compressesForLinks: false, logger: logger
        ) { _ in }
        defer { consensus.log.close() }
        consensus.handle(.mayLead(true))
        while consensus.raft.role != .leader {
            try await Task.sleep(for: .milliseconds(10))
            consensus.handle(.tick)
        }
        try await test(
            NodeContext(
                configuration: configuration, identity: identity, store: StateStore.open(in: directory),
                consensus: consensus, logger: logger))
    }

    /// As from a follower.
    func hear(from member: UInt16, _ change: (inout PeerReport) -> Void) {
        var report = PeerReport(applied: .zero, last: .zero, database: .replica, mayLead: true)
        change(&report)
        reports[NodeNumber(member)] = ReceivedReport(content: report, at: Consensus.now)
    }
}

@Suite(.timeLimit(.minutes(5))) struct NodePartTests {
    @Test func aRequestForABackupLastsUntilThereIsANewOne() async throws {
        try await NodeContext.with { context in
            let rota = BackupRota(context)
            @NodeLoop func keeperHas(_ copy: String) {
                context.hear(from: 2) { report in
                    (report.canMakeBackups, report.backup) = (true, BackupStatus())
                    report.backup?.lastCopy = copy
                }
                rota.runPeriodicTasks()
            }
            // Its clock is far ahead.
            keeperHas("20991231-120000")
            _ = try await rota.ask()
            keeperHas("20991231-120000")
            #expect(rota.requests.count == 1)
            keeperHas("20991231-120100")
            #expect(rota.requests.isEmpty)
        }
    }

    @Test func aDiskThatStandsStillHoldsNothingUp() async throws {
        try await NodeContext.with { context in
            let disk = DispatchSemaphore(value: 0)
            context.history.later { _ in disk.wait() }
            let records = DatabaseRecords(context.store, context.history, logger: context.logger)
            context.record("test", "it happened")
            records.note(applied: LSN(9), proven: try #require(GTIDPosition("0-1-9")), mark: nil)
            #expect(context.history.recent.map(\.reason) == ["it happened"])
            #expect(try context.store.events(last: 1).isEmpty && context.store.loadApplied().lsn == .zero)
            disk.signal()
            // What was proven of a database must not come after its replacement.
            await records.replaced(holding: GTIDPosition())
            #expect(await context.history.events(last: 1).map(\.reason) == ["it happened"])
            #expect(try context.store.loadApplied() == AppliedPosition())
        }
    }

    @Test func aStateOfALaterReleaseIsOneThatDoesNotServe() throws {
        let states = try JSONDecoder().decode([ServingState].self, from: Data(#"["none", "replica", "napping"]"#.utf8))
        #expect(states == [.absent, .replica, .recovering])
    }
}
