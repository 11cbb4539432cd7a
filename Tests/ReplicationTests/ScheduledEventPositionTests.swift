import ClusterCore
import Foundation
import MariaDBWire
import Testing

@testable import Replication

@Suite("The state of events follows the log") struct ScheduledEventPositionTests {
    private static func event(_ name: String, in schema: String = "s") -> TableName {
        TableName(schema: schema, name: name)
    }

    /// Each statement is applied to a state in which only `s.off` is disabled.
    private static let statements: [(ScheduledEventStatement, disabled: [String])] = [
        (.alter(event("off"), newName: nil, isEnabled: true), []),
        (.alter(event("on"), newName: nil, isEnabled: false), ["s.off", "s.on"]),
        (.alter(event("on"), newName: nil, isEnabled: nil), ["s.off"]),
        (.alter(event("ÖFF"), newName: nil, isEnabled: nil), ["s.ÖFF"]),
        (.alter(event("off", in: "S"), newName: nil, isEnabled: true), ["s.off"]),
        (.alter(event("off"), newName: event("new", in: "t"), isEnabled: nil), ["t.new"]),
        (.alter(event("off"), newName: event("new"), isEnabled: true), []),
        (.create(event("new"), isEnabled: false, ifNotExists: false), ["s.new", "s.off"]),
        (.create(event("off"), isEnabled: true, ifNotExists: false), []),
        (.create(event("off"), isEnabled: true, ifNotExists: true), ["s.off"]),
        (.drop(event("off")), []),
        (.dropSchema("s"), []),
        (.dropSchema("other"), ["s.off"]),
    ]

    /// A state may already reflect the first statements after its position.
    @Test(arguments: statements)
    func aStatementHasItsEffectOnce(statement: ScheduledEventStatement, disabled: [String]) {
        var state = SiteEventSchedulerState(run: true, disabled: ["s.off"])
        for _ in 1...2 {
            state.apply(statement, ignoresSchemaCase: false)
            #expect(state.disabled?.sorted() == disabled)
        }
    }

    @Test func lowerCaseTableNamesAppliesToTheSchema() {
        var state = SiteEventSchedulerState(run: true, disabled: [])
        state.apply(.alter(Self.event("e", in: "Shop"), newName: nil, isEnabled: false), ignoresSchemaCase: true)
        #expect(state.disabled == ["shop.e"])
    }

    @Test func theLogIsReadOnlyForAnEventThatNoNodeShows() {
        let shown = SiteEventSchedulerState.Node(runs: true, statuses: ["s.e": "DISABLED"])
        let hidden = SiteEventSchedulerState.Node(runs: true, statuses: ["s.e": "SLAVESIDE_DISABLED"])
        #expect(!SiteEventSchedulerState.needsLog([hidden, shown]))
        #expect(SiteEventSchedulerState.needsLog([hidden, hidden]))
    }

    /// A standby site that knows the state at sequence number 10.
    private struct Standby {
        var filter: ReportedEventStateFilter = ReportedEventStateFilter()
        var known: SiteEventSchedulerState? = state(at: 10)

        mutating func receive(_ reported: SiteEventSchedulerState, logged: UInt64, term: Term = Term(1)) {
            known = filter.receive(reported, term: term, known: known, logged: position(logged).position)
        }
    }

    private static func position(_ sequence: UInt64) -> GTIDState {
        GTIDState([GTID(domain: 1, server: 1, sequence: sequence)])
    }

    private static func state(at sequence: UInt64, run: Bool = true) -> SiteEventSchedulerState {
        SiteEventSchedulerState(
            run: run, disabled: ["s.e\(sequence)"], readAfter: position(sequence - 1), readBefore: position(sequence))
    }

    @Test func aStateThatIsAheadOfTheLogIsNotUsed() {
        var site = Standby()
        site.receive(Self.state(at: 20, run: false), logged: 19)
        #expect(site.known == Self.state(at: 10, run: false))
        site.receive(Self.state(at: 20), logged: 20)
        #expect(site.known == Self.state(at: 20))
    }

    @Test func aSiteThatAlwaysLagsStillAdvances() {
        var site = Standby()
        site.receive(Self.state(at: 20), logged: 10)
        site.receive(Self.state(at: 30), logged: 15)
        site.receive(Self.state(at: 40), logged: 25)
        #expect(site.known == Self.state(at: 20))
    }

    @Test func aStateOfAFormerPrimaryIsForgotten() {
        var site = Standby()
        site.receive(Self.state(at: 20), logged: 10)
        site.receive(Self.state(at: 40), logged: 30, term: Term(2))
        #expect(site.known == Self.state(at: 10))
    }

    @Test func aPrimaryThatKnowsNothingErasesNothing() {
        var site = Standby()
        site.receive(SiteEventSchedulerState(run: true, disabled: nil), logged: 30)
        #expect(site.known == Self.state(at: 10))
    }

    @Test func aNewAgentTakesTheFirstReport() {
        var site = Standby(known: nil)
        site.receive(Self.state(at: 20), logged: 10)
        #expect(site.known == Self.state(at: 20))
    }

    @Test func theStateOfAnEarlierReleaseIsUsedAsItIs() throws {
        let stored = Data(#"{"run":true,"disabled":["s.off"]}"#.utf8)
        var site = Standby()
        site.receive(try JSONDecoder().decode(SiteEventSchedulerState.self, from: stored), logged: 10)
        #expect(site.known == SiteEventSchedulerState(run: true, disabled: ["s.off"]))
    }
}
