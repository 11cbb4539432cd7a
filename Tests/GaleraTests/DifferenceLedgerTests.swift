import ClusterCore
import Foundation
import MariaDBWire
import Replication
import RowCheck
import Testing

@testable import Galera

@Suite struct DifferenceLedgerTests {
    private var ledger = DifferenceLedger()

    init() { ledger.conclusiveAfter = LSN(10) }

    private mutating func mismatch(at node: String, entry: UInt64, now: UInt64 = 30) {
        ledger.noteMismatch(in: "s.t", at: node, entries: LSN(entry)...LSN(entry), rows: RowKeys(), now: LSN(now))
    }

    private mutating func compare(
        table: String? = "s.t", at lsn: UInt64 = 40, others: [String] = [], differing: [String?] = []
    ) {
        var verdict = ComparisonVerdict(table: table, beganAt: LSN(lsn))
        verdict.otherNodes = others
        for node in differing { verdict.add(.init(table: "s.t", endpoint: node)) }
        ledger.apply(verdict, inUse: "b1")
    }

    @Test mutating func aRowFromBeforeACopyDiffersOnlyIfThePrimarySiteSaysSo() {
        mismatch(at: "b1", entry: 10)
        #expect(ledger.known.isEmpty && ledger["s.t"]?.isSuspect == true)
        compare()
        #expect(ledger.doubts.isEmpty)

        mismatch(at: "b1", entry: 10)
        compare(differing: [nil])
        #expect(ledger["s.t"]?.differing == ["b1"] && ledger["s.t"]?.cause == .log)
    }

    @Test mutating func onlyALaterComparisonOfThatTableAndNodeClearsADifference() throws {
        mismatch(at: "b2", entry: 11)
        compare(at: 29, others: ["b2"])
        compare(table: "s.other", others: ["b2"])
        compare(table: nil, others: ["b3"])
        var skipped = ComparisonVerdict(table: nil, beganAt: LSN(40))
        skipped.otherNodes = ["b2"]
        skipped.skip("s.t")
        ledger.apply(skipped, inUse: "b1")
        ledger = try JSONDecoder().decode(DifferenceLedger.self, from: JSONEncoder().encode(ledger))
        #expect(ledger["s.t"]?.differing == ["b2"])
        compare(table: nil, others: ["b2"])
        #expect(ledger.doubts.isEmpty)
    }

    @Test mutating func theRowsThatTheLogContradictsAreStored() throws {
        compare(differing: [nil, "b2"])
        #expect(ledger["s.t"]?.cause == .verification)
        for (node, key) in [("b1", UInt8(1)), ("b2", 2)] {
            var rows = RowKeys()
            rows.insert([.null, .bytes([key])], keyColumns: [1])
            ledger.noteMismatch(in: "s.t", at: node, entries: LSN(45)...LSN(45), rows: rows, now: LSN(50))
        }
        ledger = try JSONDecoder().decode(DifferenceLedger.self, from: JSONEncoder().encode(ledger))
        let doubt = try #require(ledger["s.t"])
        #expect(doubt.cause == .log)
        #expect([1, 2, 3].map { doubt.wrongRows.contains([.unsigned(7), .bytes([$0, 0])]) } == [true, true, false])
    }

    @Test mutating func aDifferenceFollowsARenamedTable() {
        mismatch(at: "b1", entry: 11)
        ledger.noteMove(from: "s.t", to: "s.new", now: LSN(35))
        compare(table: "s.new", at: 34)
        compare()
        #expect(ledger.known.map(\.table) == ["s.new"])
    }

    @Test mutating func acceptedOrphansHideAComparisonsDifferenceButNotALaterLoss() {
        ledger.noteDoubt(.unproven, in: "s.t", at: ["b1"], entries: nil, now: LSN(20))
        ledger.acceptOrphans(export: "one", tables: ["s.t"], through: LSN(30))
        compare(differing: [nil])
        mismatch(at: "b1", entry: 30)
        #expect(ledger.doubts.isEmpty)
        mismatch(at: "b1", entry: 45, now: 50)
        #expect(ledger.undecided(on: ["b1"]) == ["s.t"] && ledger.hasAcceptedOrphans(in: "s.t"))
        compare(at: 60)
        #expect(ledger.doubts.isEmpty && !ledger.hasAcceptedOrphans(in: "s.t"))
    }

    @Test mutating func acceptedOrphansDoNotHideADifferenceThatWasKnownBefore() {
        compare(at: 20, differing: [nil])
        ledger.acceptOrphans(export: "one", tables: ["s.t"], through: LSN(30))
        compare(differing: [nil])
        #expect(ledger.undecided(on: ["b1"]) == ["s.t"])
        compare(at: 60)
        #expect(ledger.doubts.isEmpty)
    }

    @Test mutating func aPromotedSiteKeepsOnlyWhatIsKnown() {
        mismatch(at: "b1", entry: 11)
        ledger.noteDoubt(.unproven, in: "s.u", at: ["b1"], entries: nil, now: LSN(30))
        ledger.becomePrimary()
        #expect(ledger.doubts.map(\.table) == ["s.t"])
    }

    @Test func noAdviceMovesTheWrites() {
        for obstacle in [nil] + AutomaticRepairObstacle.allCases {
            for bits in 0..<64 {
                var doubt = DifferenceLedger.Doubt(table: "s.t", cause: .log, differing: ["b1"], foundAt: .zero)
                doubt.isDefinition = bits & 1 != 0
                doubt.failure = bits & 2 != 0 ? "it has failed" : nil
                let (action, advice) = DifferenceAdvice(
                    doubt: doubt, member: "b", isPrimary: bits & 4 != 0, affectsAllNodes: bits & 8 != 0,
                    hasAcceptedOrphans: bits & 16 != 0, isRepairedAutomatically: bits & 32 != 0, obstacle: obstacle
                ).nextStep
                #expect((action ?? advice) != nil && advice?.contains("switchover") != true)
            }
        }
    }

    @Test func aRepairWaitsForEachObstacle() {
        let healthy = SiteFacts(
            id: "b", state: .following(.running(GaleraNodeID(0))), primary: .answers(id: "a", .primary))
        #expect(SiteOperationPolicy(healthy).obstacleToAutomaticRepair == nil)
        let obstacles: [(AutomaticRepairObstacle, (inout SiteFacts) -> Void)] = [
            (.paused, { $0.isPaused = true }), (.delayed, { $0.delay = .scheduled }), (.delayed, { $0.delay = .held }),
            (.siteIsBusy, { $0.running = .drill(.finishing) }), (.siteIsBusy, { $0.state = .drilling }),
            (.siteIsBusy, { $0.hasAlarm = true }), (.nodeIsNotSynced, { $0.areAllNodesSynced = false }),
            (.noProvenPrimary, { $0.isPrimaryUnproven = true }), (.noProvenPrimary, { $0.primary = .silent(id: "a") }),
            (.noProvenPrimary, { $0.primary = .answers(id: "a", .provisioning) }),
        ]
        for (obstacle, change) in obstacles {
            var facts = healthy
            change(&facts)
            #expect(SiteOperationPolicy(facts).obstacleToAutomaticRepair == obstacle)
        }
    }

    @Test func aSiteIsNotResynchronisedAutomaticallyWithAPrimarySiteThatMayBeWrong() {
        var facts = SiteFacts(id: "b", state: .needsCopy(.unproven), primary: .answers(id: "a", .primary))
        facts.isUnproven = true
        #expect(SiteOperationPolicy(facts).isDue(.resync))
        facts.tablesInDoubtAtPrimary = ["s.t"]
        #expect(!SiteOperationPolicy(facts).isDue(.resync) && SiteOperationPolicy(facts).decide(.resync) == .start)
    }
}
