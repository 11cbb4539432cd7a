/// What the primary site says of the events of `CREATE EVENT`. The next primary site goes on with it.
package struct SiteEvents: Codable, Sendable, Equatable {
    /// Whether `event_scheduler` is on.
    package var run: Bool
    /// Those that somebody has switched off, as `schema.name`; nil while that is not known. Then none is enabled anywhere.
    var disabled: [String]?

    /// One node's. In Galera, an event is enabled on one node, and `SLAVESIDE_DISABLED` on all others.
    package struct Node: Sendable, Equatable {
        package var runs: Bool
        /// `schema.name` → `status` in `mysql.event`.
        package var statuses: [String: String]

        package init(runs: Bool, statuses: [String: String]) {
            self.runs = runs
            self.statuses = statuses
        }
    }

    package struct Plan: Equatable {
        package var events: SiteEvents
        /// Those that ought to run, and do so on no node: the site was fed until now, or their node is lost. Or on several: that node came back,
        /// and has not heard of the other. Enabled on one node, an event becomes `SLAVESIDE_DISABLED` on all others.
        package var toEnable: Set<String>
    }

    /// - Parameters:
    ///   - nodes: Those of the primary site that answer.
    ///   - isComplete: Whether these are all.
    ///   - known: What was last said; nil at the very first.
    /// - Returns: nil while no node answers.
    package static func plan(_ nodes: [Node], isComplete: Bool, known: SiteEvents?) -> Plan? {
        guard !nodes.isEmpty else { return nil }
        var enabled: Set<String> = []
        var running: [String: Int] = [:]
        var switchedOff: Set<String> = []
        var all: Set<String> = []
        for node in nodes {
            for (event, status) in node.statuses {
                all.insert(event)
                if status == "ENABLED" { enabled.insert(event) }
                if status == "ENABLED", node.runs { running[event, default: 0] += 1 }
                if status == "DISABLED" { switchedOff.insert(event) }
            }
        }
        let run = nodes.contains(where: \.runs)
        // One may run on the node that is away.
        guard isComplete || known?.disabled != nil else {
            return Plan(events: SiteEvents(run: run, disabled: nil), toEnable: [])
        }
        let disabled = all.filter { event in
            if enabled.contains(event) { return false }
            return switchedOff.contains(event) || known?.disabled?.contains(event) ?? true
        }
        return Plan(
            events: SiteEvents(run: run, disabled: disabled.sorted()),
            toEnable: run ? all.subtracting(disabled).filter { running[$0] != 1 } : [])
    }
}
