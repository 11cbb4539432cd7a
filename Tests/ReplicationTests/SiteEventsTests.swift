import Testing

@testable import Replication

@Suite("Events follow the primary site") struct SiteEventsTests {
    private func node(_ statuses: [String: String], runs: Bool = true) -> SiteEvents.Node {
        SiteEvents.Node(runs: runs, statuses: statuses)
    }

    @Test func thePrimarySaysWhatIsSwitchedOff() {
        let nodes = [
            node(["s.on": "ENABLED", "s.off": "SLAVESIDE_DISABLED"]),
            node(["s.on": "SLAVESIDE_DISABLED", "s.off": "DISABLED"]),
        ]
        let plan = SiteEvents.plan(nodes, isComplete: true, known: nil)
        #expect(plan == SiteEvents.Plan(events: SiteEvents(run: true, disabled: ["s.off"]), toEnable: []))
        let partial = SiteEvents.plan([nodes[1]], isComplete: false, known: nil)
        #expect(partial == SiteEvents.Plan(events: SiteEvents(run: true, disabled: nil), toEnable: []))
    }

    @Test func theNextPrimarySiteEnablesTheOthers() {
        let known = SiteEvents(run: true, disabled: ["s.off"])
        let fed = node(["s.on": "SLAVESIDE_DISABLED", "s.off": "SLAVESIDE_DISABLED"])
        let plan = SiteEvents.plan([fed, fed], isComplete: true, known: known)
        #expect(plan == SiteEvents.Plan(events: known, toEnable: ["s.on"]))
        // Nobody has ever said which are wanted.
        #expect(SiteEvents.plan([fed], isComplete: true, known: nil)?.toEnable == [])
    }

    @Test func anEventOfALostNodeRunsOnAnother() {
        let known = SiteEvents(run: true, disabled: [])
        let left = node(["s.on": "SLAVESIDE_DISABLED"])
        #expect(SiteEvents.plan([left], isComplete: false, known: known)?.toEnable == ["s.on"])
        // Its node came back with event_scheduler=OFF.
        let idle = node(["s.on": "ENABLED"], runs: false)
        #expect(SiteEvents.plan([idle, left], isComplete: true, known: known)?.toEnable == ["s.on"])
    }

    /// As after a kill: it has not heard that another node runs the event.
    @Test func anEventRunsOnOneNode() {
        let known = SiteEvents(run: true, disabled: [])
        let twice = [node(["s.on": "ENABLED"]), node(["s.on": "ENABLED"])]
        #expect(SiteEvents.plan(twice, isComplete: true, known: known)?.toEnable == ["s.on"])
    }

    @Test func whoeverSwitchesTheSchedulerOffKeepsItOff() {
        let plan = SiteEvents.plan(
            [node(["s.on": "ENABLED"], runs: false)], isComplete: true, known: SiteEvents(run: true, disabled: []))
        #expect(plan == SiteEvents.Plan(events: SiteEvents(run: false, disabled: []), toEnable: []))
    }
}
