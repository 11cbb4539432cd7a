import ClusterCore
import Foundation
import MariaDBWire

/// The state of the primary site's scheduled events at a position in the log. With the statements that the log holds
/// after that position, it gives the state that the next primary site restores. (Decision 72)
package struct SiteEventSchedulerState: Codable, Sendable, Equatable {
    /// Whether `event_scheduler` is on.
    package var run: Bool
    /// The disabled events, as `schema.name`. While this is unknown, the agent enables no event.
    package var disabled: [String]?
    /// ``disabled`` reflects every statement through this position. Nil if an earlier release has read the state.
    package var readAfter: GTIDState?
    /// ``disabled`` reflects no statement beyond this position. Nil if an earlier release has read the state.
    package var readBefore: GTIDState?

    /// The scheduled events of one Galera node. An event is enabled on one node, and `SLAVESIDE_DISABLED` on all
    /// others.
    package struct Node: Sendable, Equatable {
        package var runs: Bool
        /// `schema.name` → `status` in `mysql.event`.
        package var statuses: [ExactText: String]
        /// The node's `gtid_binlog_pos` just before and just after ``statuses`` was read.
        package var readAfter: GTIDPosition = GTIDPosition()
        package var readBefore: GTIDPosition = GTIDPosition()
        /// Whether `lower_case_table_names` is set.
        package var ignoresSchemaCase: Bool = false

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

    /// Whether some event is `SLAVESIDE_DISABLED` on all of `nodes`, so that only the log shows its status.
    package static func needsLog(_ nodes: [Node]) -> Bool {
        let shown: Set<ExactText> = Set(nodes.flatMap { $0.statuses.filter { $1 != "SLAVESIDE_DISABLED" }.keys })
        return nodes.contains { !shown.isSuperset(of: $0.statuses.keys) }
    }

    /// Updates ``disabled`` for a statement of the log. A statement that it already reflects changes nothing.
    ///
    /// - Parameter ignoresSchemaCase: Whether `lower_case_table_names` is set.
    package mutating func apply(_ statement: ScheduledEventStatement, ignoresSchemaCase: Bool) {
        guard var names = disabled else { return }
        func prefix(_ schema: String) -> String { (ignoresSchemaCase ? schema.lowercased() : schema) + "." }
        // MariaDB compares the names of events without case and accents, and stores the spelling of the last ALTER.
        func matches(_ name: String, _ event: TableName) -> Bool {
            name.after(prefix: prefix(event.schema))?
                .compare(event.name, options: [.caseInsensitive, .diacriticInsensitive]) == .orderedSame
        }
        func isDisabled(_ event: TableName) -> Bool { names.contains { matches($0, event) } }
        func set(_ event: TableName, isEnabled: Bool) {
            names.removeAll { matches($0, event) }
            if !isEnabled { names.append(prefix(event.schema) + event.name) }
        }
        switch statement {
        case .create(let event, let isEnabled, let ifNotExists):
            if !(ifNotExists && isDisabled(event)) { set(event, isEnabled: isEnabled) }
        case .alter(let event, let newName, let isEnabled):
            let wasDisabled: Bool = isDisabled(event) || newName.map(isDisabled) == true
            set(event, isEnabled: true)
            set(newName ?? event, isEnabled: isEnabled ?? !wasDisabled)
        case .drop(let event): names.removeAll { matches($0, event) }
        case .dropSchema(let schema): names.removeAll { $0.after(prefix: prefix(schema)) != nil }
        }
        disabled = names
    }
}

/// Chooses among the states that the primary site reports. A report can overtake the log, and a standby site must not
/// be promoted with a state that is ahead of its rows.
package struct ReportedEventStateFilter: Sendable {
    /// The oldest state that is still ahead of the log. It is kept, because a site that lags never reaches the newest.
    private var pending: (state: SiteEventSchedulerState, term: Term)?

    package init() {}

    /// Returns the state that replaces `known`.
    ///
    /// - Parameter term: The reporting leader's term. The log may never reach a state of an earlier leader.
    /// - Parameter logged: The position of this site's log.
    package mutating func receive(
        _ reported: SiteEventSchedulerState, term: Term, known: SiteEventSchedulerState?, logged: GTIDPosition
    ) -> SiteEventSchedulerState {
        func isReached(_ state: SiteEventSchedulerState) -> Bool {
            logged.covers(state.readBefore?.position ?? GTIDPosition())
        }
        if pending?.term != term { pending = nil }
        guard var state = known, state.disabled != nil else { return reported }
        if let earlier = pending?.state, isReached(earlier) {
            state = earlier
            pending = nil
        }
        if reported.disabled != nil, isReached(reported) {
            state = reported
            pending = nil
        } else if reported.disabled != nil, pending == nil {
            pending = (reported, term)
        }
        // `event_scheduler` is a server setting, and has no position in the log.
        state.run = reported.run
        return state
    }
}
