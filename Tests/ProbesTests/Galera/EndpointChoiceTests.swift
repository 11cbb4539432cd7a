import ClusterCore
import Probes
import Testing

struct EndpointChoiceTests {
    private let now = Instant(nanoseconds: 1_000_000_000_000)

    private func choose(
        _ list: [(GaleraNodeVerdict, weight: Int)], current: Int? = nil, settledFor seconds: UInt64 = 100
    ) -> Int? {
        let candidates = list.enumerated().map { index, entry in
            GaleraNodeCandidate(
                id: GaleraNodeID(index), weight: entry.weight, assessment: GaleraNodeAssessment(entry.0),
                since: Instant(nanoseconds: now.nanoseconds - seconds * 1_000_000_000))
        }
        return GaleraNodeChoice.choose(candidates, current: current.map { GaleraNodeID($0) }, now: now).id?.index
    }

    @Test func theHeaviestOfTheBestClassIsChosen() {
        #expect(choose([(.healthy, 100), (.healthy, 200)]) == 1)
        #expect(choose([(.healthy, 100), (.healthy, 100)]) == 0)
        #expect(choose([(.degraded, 900), (.healthy, 100)]) == 1)
    }

    @Test func aDonorIsTheLastResort() {
        #expect(choose([(.donor, 900), (.degraded, 1)], current: 0) == 1)
        #expect(choose([(.donor, 100), (.unreachable, 900)]) == 0)
        #expect(choose([(.desynced, 100), (.joining, 900)]) == 0)
    }

    @Test func nothingOutsideThePrimaryComponentIsEverChosen() {
        for verdict in [
            GaleraNodeVerdict.nonPrimary, .rejecting, .unreachable, .mismatched, .joining,
        ] {
            #expect(choose([(verdict, 900)], current: 0) == nil)
        }
        #expect(choose([]) == nil)
    }

    @Test func theChoiceSticks() {
        #expect(choose([(.healthy, 100), (.healthy, 100)], current: 1) == 1)
        #expect(choose([(.healthy, 200), (.healthy, 100)], current: 1, settledFor: 5) == 1)
        #expect(choose([(.healthy, 200), (.healthy, 100)], current: 1, settledFor: 60) == 0)
    }

    @Test func itMovesAwayFromWorse() {
        #expect(choose([(.healthy, 100), (.donor, 100)], current: 1) == 0)
        #expect(choose([(.healthy, 100), (.unreachable, 100)], current: 1) == 0)
    }

    // MARK: Binary logs

    private func choose(
        missing: [String?], _ verdicts: [GaleraNodeVerdict], weights: [Int] = [100, 100], current: Int? = nil
    ) -> GaleraNodeChoice {
        GaleraNodeChoice.choose(
            candidates(missing: missing, verdicts, weights), current: current.map { GaleraNodeID($0) }, now: now)
    }

    private func candidates(
        missing: [String?], _ verdicts: [GaleraNodeVerdict], _ weights: [Int] = [100, 100]
    ) -> [GaleraNodeCandidate] {
        verdicts.indices.map { index in
            GaleraNodeCandidate(
                id: GaleraNodeID(index), weight: weights[index], assessment: GaleraNodeAssessment(verdicts[index]),
                since: Instant(nanoseconds: 0), missing: missing[index])
        }
    }

    /// As after a state transfer: the node is in sync, and its binary logs begin now.
    @Test func aNodeWithTheNeededBinaryLogsComesBeforeAnyOther() {
        #expect(
            choose(missing: ["old ones", nil], [.healthy, .healthy], weights: [900, 1], current: 0).id?.index == 1)
        #expect(choose(missing: ["old ones", nil], [.healthy, .donor]).id?.index == 1)
        #expect(choose(missing: ["old ones", nil], [.healthy, .unreachable]).id?.index == 0)
        // The site takes writes all the same.
        #expect(choose(missing: ["old ones", "old ones"], [.donor, .healthy]).id?.index == 1)
        #expect(choose(missing: ["old ones", nil], [.healthy, .healthy], current: 0).reason == "#0: old ones")
    }

    @Test func theChoiceIsExplained() {
        func explain(_ missing: [String?], _ verdicts: [GaleraNodeVerdict], _ weights: [Int] = [100, 100]) -> String {
            GaleraNodeChoice.explain(GaleraNodeID(1), among: candidates(missing: missing, verdicts, weights))
        }
        #expect(
            explain(["old ones", nil], [.healthy, .degraded]) == "the only one with the binary logs that are needed")
        #expect(explain([nil, nil], [.unreachable, .healthy]) == "the only one that can be used")
        #expect(explain([nil, nil], [.degraded, .healthy]) == "in a better state than the others")
        #expect(explain([nil, nil], [.healthy, .healthy], [50, 100]).contains("highest weight"))
        #expect(explain([nil, nil], [.healthy, .healthy]).contains("in use already"))
    }

    @Test func binaryLogsAreNeededFromAPositionOn() {
        let need = BinlogRangeNeededByReader(after: GTIDPosition([gtid(1, 50), gtid(2, 7)]), domains: [1, 2, 3])
        func missing(_ start: [GTID]) -> String? { need.missing(whenLogsBeginAfter: GTIDPosition(start)) }
        #expect(missing([]) == nil)
        #expect(missing([gtid(1, 50), gtid(2, 6)]) == nil)
        #expect(missing([gtid(1, 51)]) == "its binary logs begin after 1-1-51, and everything after 1-1-50 is needed")
        // Nothing of this cluster was read yet.
        #expect(missing([gtid(3, 1)]) == "its binary logs begin after 3-1-1, and all of domain 3 is needed")
        // A node's own.
        #expect(missing([gtid(1001, 99)]) == nil)
        #expect(need.missing(whenLogsBeginAfter: nil) == nil)
    }

    private func gtid(_ domain: UInt32, _ sequence: UInt64) -> GTID {
        GTID(domain: domain, server: 1, sequence: sequence)
    }
}
