import ClusterCore
import Config
import ControlPlaneSupport
import GaleraModel
import MariaDBWire
import Platform
import Probes
import Replication
import Testing

@testable import Galera

/// What a standby site concludes from its appliers' settings and counters.
@Suite struct ApplierLoadTests {
    private struct Channel {
        var estimator = ApplierLoadEstimator()
        var node = ApplierObservation()
        var applied = LSN.zero
        var now = Instant.zero + .seconds(1)
        var load: ApplierLoad { estimator.load(at: now) }

        init(evictedPages: UInt64 = 0) {
            (node.threads, node.evictedPages) = (32, evictedPages)
            estimator.channelWillStart(on: node, isParallel: true)
            probe(transactions: 0)
        }

        mutating func probe(transactions: Int, reads: UInt64 = 0, retries: UInt64 = 0, seconds: Double = 0.5) {
            (applied, now) = (applied + transactions, now + .seconds(seconds))
            node.pageReads += reads
            node.groups += UInt64(transactions / 10)
            node.retriedGroups += retries
            estimator.observe(node, applied: applied, at: now)
        }
    }

    @Test func theEstimateOfPageReadsRisesAtOnceAndFallsGradually() {
        #expect(Channel(evictedPages: 5_000).load.pageReads == 4)
        var channel = Channel()
        #expect(channel.load == ApplierLoad(threads: 32))
        // A large batch spans several probes.
        channel.probe(transactions: 0, reads: 1_000)
        channel.probe(transactions: 256, reads: 1_048)
        #expect(channel.load.pageReads == 8)
        channel.probe(transactions: 1_000)
        #expect(channel.load.pageReads == 4)
        channel.probe(transactions: 300, reads: 1_000_000, seconds: 600)
        #expect(channel.load.pageReads == 4, "an idle site's reads are those of its clients")
    }

    @Test func conflictsThatTheKeysHideMakeBatchesSerialForAWhile() {
        var channel = Channel()
        channel.probe(transactions: 1_000, retries: 10)
        #expect(!channel.load.isSerial)
        channel.probe(transactions: 1_000, retries: 40)
        #expect(channel.load.isSerial)
        channel.probe(transactions: 1_000, seconds: 301)
        #expect(!channel.load.isSerial)
    }

    @Test(
        arguments: [
            ("10.6.20", "10.6.21"), ("10.6.21", nil), ("10.11.10", "10.11.11"), ("10.11.18", nil), ("11.2.6", "11.4.5"),
            ("11.4.5", nil), ("11.8.2", nil),
        ] as [(String, String?)])
    func releasesThatCannotRepeatABatchAreKnown(version: String, fix: String?) {
        #expect(ServerVersion(version)?.parallelRetryFix?.description == fix)
    }

    @Test(arguments: [(5, 12...24), (120, 60...60)] as [(Int, ClosedRange<Int>)])
    func frequentCreateSelectsCostFewRestarts(everySeconds: Int, restarts: ClosedRange<Int>) {
        var schedule = CreateSelectSchedule()
        var count = 0
        for second in 0..<3_600 {
            let last = GTID(domain: 1, server: 1, sequence: UInt64(second / everySeconds + 1))
            let held = schedule.allowsParallel && second % everySeconds == 0 ? last : nil
            if schedule.observe(held: held, applied: GTIDPosition([last]), at: .zero + .seconds(second)) != nil {
                count += 1
            }
        }
        #expect(restarts.contains(count))
    }

    @Test(arguments: [2, 15]) func onlyALongWaitForTheApplierCountsAsBeingBehind(delaySeconds: Int) {
        var pace = ApplierPace()
        for second in 0..<100 {
            let due = LSN.zero + 1_000 + second
            pace.observe(applied: .zero + (1_000 + second - delaySeconds), due: due, at: .zero + .seconds(second))
            #expect(pace.isBehind == (delaySeconds > 10 && second >= 10), "second \(second)")
        }
        pace.observe(applied: .zero + 1_100, due: .zero + 1_100, at: .zero + .seconds(100))
        #expect(!pace.isBehind)
    }

    @Test func eachLimitingSettingIsNamed() {
        func limits(_ change: (inout GaleraObservation, inout Configuration.Galera) -> Void) -> String {
            var (seen, settings) = (GaleraObservation(syncedIn: "c", domain: 2), Configuration().galera)
            (seen.appliers.threads, seen.appliers.galeraThreads, seen.receiveQueue) = (32, 16, 5)
            change(&seen, &settings)
            return ApplierSettings.limits(at: ("n1", seen), others: [("n2", seen)], settings).joined()
        }
        #expect(limits { _, _ in }.isEmpty)
        #expect(limits { seen, _ in seen.appliers.threads = 4 }.contains("SET GLOBAL slave_parallel_threads = 32"))
        #expect(limits { seen, _ in seen.appliers.domainThreads = 2 }.contains("slave_domain_parallel_threads = 0"))
        #expect(limits { seen, _ in seen.appliers.obstacle = .noRetries }.contains("slave_transaction_retries"))
        #expect(limits { seen, _ in seen.appliers.galeraThreads = 1 }.contains("wsrep_slave_threads is below 16 on n2"))
        #expect(limits { $1.batchApply = false }.contains("galera.batch_apply = true"))
        #expect(limits { seen, _ in seen.stateID = "server-1" }.contains("galera.batch_ordinary_server = true"))
    }

    @Test func aSiteThatIsBehindAsksForThreadsAndUsesThemOnceItHasThem() async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [1, 1])) { bridge, a, b in
            b.kill()
            // A batch takes 400 ms, and has room for one row.
            (b.nodes[0].channelDelay, b.nodes[0].options.writeSetRowsMax) = (.milliseconds(400), 2)
            try b.start()
            try await bridge.settle()
            let relay = b.backend.site.consensus.relay
            @NodeLoop func asksForThreads() -> Bool { "\(b.backend.warnings)".contains("slave_parallel_threads = 32") }
            #expect(!asksForThreads())
            for id in 1...100 { try a.insert(id) }
            #expect(try await bridge.clock.wait(upTo: .seconds(20)) { asksForThreads() })
            b.nodes[0].options.parallelThreads = 32
            #expect(try await bridge.clock.wait(upTo: .seconds(5)) { relay.batcher?.load.threads == 32 })
            #expect(!asksForThreads())
            b.nodes[0].channelDelay = .milliseconds(2)
            try await bridge.expectRows(Array(1...100))
        }
    }
}
