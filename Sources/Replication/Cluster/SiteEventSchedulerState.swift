import ClusterCore

/// The state of the primary site's event scheduler, which the next primary site restores.
package struct SiteEventSchedulerState: Codable, Sendable, Equatable {
    /// Whether `event_scheduler` is on.
    package var run: Bool
    /// The disabled events, as `schema.name`. While this is unknown, the agent enables no event.
    package var disabled: [String]?

    /// The scheduled events of one Galera node. An event is enabled on one node, and `SLAVESIDE_DISABLED` on all
    /// others.
    package struct Node: Sendable, Equatable {
        package var runs: Bool
        /// `schema.name` → `status` in `mysql.event`.
        package var statuses: [ExactText: String]

        package init(runs: Bool, statuses: [ExactText: String]) {
            self.runs = runs
            self.statuses = statuses
        }
    }

    package struct Plan: Equatable {
        package var events: SiteEventSchedulerState
        /// The events that should run, and run on no node or on several, as after a switchover or a node's return.
        /// Enabling an event on one node makes it `SLAVESIDE_DISABLED` on all others.
        package var toEnable: Set<ExactText>
    }

    /// Decides which scheduled events to enable; nil while no node is reachable.
    ///
    /// - Parameter nodes: The reachable nodes of the primary site.
    /// - Parameter isComplete: Whether all nodes are reachable.
    /// - Parameter known: The previous state, if there is one.
    package static func plan(_ nodes: [Node], isComplete: Bool, known: SiteEventSchedulerState?) -> Plan? {
        guard !nodes.isEmpty else { return nil }
        var enabled: Set<ExactText> = []
        var running: [ExactText: Int] = [:]
        var switchedOff: Set<ExactText> = []
        var all: Set<ExactText> = []
        for node in nodes {
            for (event, status) in node.statuses {
                all.insert(event)
                if status == "ENABLED" { enabled.insert(event) }
                if status == "ENABLED", node.runs { running[event, default: 0] += 1 }
                if status == "DISABLED" { switchedOff.insert(event) }
            }
        }
        let run = nodes.contains(where: \.runs)
        // An event may be enabled on a node that is offline.
        guard isComplete || known?.disabled != nil else {
            return Plan(events: SiteEventSchedulerState(run: run, disabled: nil), toEnable: [])
        }
        let disabled = all.filter { event in
            if enabled.contains(event) { return false }
            return switchedOff.contains(event) || known?.disabled?.contains { $0.exact == event } ?? true
        }
        return Plan(
            events: SiteEventSchedulerState(run: run, disabled: disabled.sorted().map(\.description)),
            toEnable: run ? all.subtracting(disabled).filter { running[$0] != 1 } : [])
    }
}
