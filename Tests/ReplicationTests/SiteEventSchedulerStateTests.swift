import ClusterCore
import Testing

@testable import Replication

@Suite("Events follow the primary site") struct SiteEventSchedulerStateTests {
    private func node(_ statuses: [ExactText: String], runs: Bool = true) -> SiteEventSchedulerState.Node {
        SiteEventSchedulerState.Node(runs: runs, statuses: statuses)
    }

    @Test func thePrimarySaysWhatIsSwitchedOff() {
        let nodes = [
            node(["s.on": "ENABLED", "s.off": "SLAVESIDE_DISABLED"]),
            node(["s.on": "SLAVESIDE_DISABLED", "s.off": "DISABLED"]),
        ]
        let plan = SiteEventSchedulerState.plan(nodes, isComplete: true, known: nil)
        #expect(
            plan
                == SiteEventSchedulerState.Plan(
                    events: SiteEventSchedulerState(run: true, disabled: ["s.off"]), toEnable: []))
        let partial = SiteEventSchedulerState.plan([nodes[1]], isComplete: false, known: nil)
        #expect(
            partial
                == SiteEventSchedulerState.Plan(events: SiteEventSchedulerState(run: true, disabled: nil), toEnable: [])
        )
    }

    @Test func theNextPrimarySiteEnablesTheOthers() {
        let known = SiteEventSchedulerState(run: true, disabled: ["s.off"])
        let fed = node(["s.on": "SLAVESIDE_DISABLED", "s.off": "SLAVESIDE_DISABLED"])
        let plan = SiteEventSchedulerState.plan([fed, fed], isComplete: true, known: known)
        #expect(plan == SiteEventSchedulerState.Plan(events: known, toEnable: ["s.on"]))
        // Nobody has ever said which are wanted.
        #expect(SiteEventSchedulerState.plan([fed], isComplete: true, known: nil)?.toEnable == [])
    }

    @Test func anEventOfALostNodeRunsOnAnother() {
        let known = SiteEventSchedulerState(run: true, disabled: [])
        let left = node(["s.on": "SLAVESIDE_DISABLED"])
        #expect(SiteEventSchedulerState.plan([left], isComplete: false, known: known)?.toEnable == ["s.on"])
        // Its node came back with event_scheduler=OFF.
        let idle = node(["s.on": "ENABLED"], runs: false)
        #expect(SiteEventSchedulerState.plan([idle, left], isComplete: true, known: known)?.toEnable == ["s.on"])
    }

    /// As after a kill: it has not heard that another node runs the event.
    @Test func anEventRunsOnOneNode() {
        let known = SiteEventSchedulerState(run: true, disabled: [])
        let twice = [node(["s.on": "ENABLED"]), node(["s.on": "ENABLED"])]
        #expect(SiteEventSchedulerState.plan(twice, isComplete: true, known: known)?.toEnable == ["s.on"])
    }

    @Test func whoeverSwitchesTheSchedulerOffKeepsItOff() {
        let plan = SiteEventSchedulerState.plan(
            [node(["s.on": "ENABLED"], runs: false)], isComplete: true,
            known: SiteEventSchedulerState(run: true, disabled: []))
        #expect(
            plan
                == SiteEventSchedulerState.Plan(events: SiteEventSchedulerState(run: false, disabled: []), toEnable: [])
        )
    }
}
