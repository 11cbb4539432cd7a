import Foundation
import Synchronization

/// Records when each command of a ``BridgeCommandLab`` ran, so that a check can tell which others may have interfered.
final class CommandJournal: Sendable {
    /// Times are those of ``Workload/now``.
    struct Entry: Sendable {
        let command: PlannedCommand
        /// The index of the site that the command is about, in ``BridgeLab/clusters``.
        let site: Int
        let began: Double
        var ended: Double?
        var hasSucceeded: Bool = false

        var kind: PlannedCommand.Kind { command.kind }
        var period: ClosedRange<Double> { began...(ended ?? .infinity) }

        /// Whether this command may take back the effect of `other`, or hide it, if both run at the same time.
        func mayUndo(_ other: Entry) -> Bool {
            // A forced failover also stops the primary site's agent.
            let isSameSite: Bool = site == other.site || kind == .forcedFailover
            return switch other.kind {
            case .switchover, .forcedFailover: kind.stopsAgent || kind == .switchover
            // The second of two equal commands follows the first one's work.
            case .reload, .resync: site == other.site && kind == other.kind
            case .disable: isSameSite && (kind.stopsAgent || kind == .enable)
            case .enable: isSameSite && (kind.stopsAgent || kind == .disable)
            case .drillStart: isSameSite && (kind.stopsAgent || kind == .drillEnd)
            case .drillEnd: isSameSite && [.drillStart, .reload].contains(kind)
            case .pause: kind.stopsAgent || kind == .resume
            case .resume: kind.stopsAgent || kind == .pause
            case .delayHold, .delayForward, .delaySuspend, .delayResume:
                isSameSite && (kind.stopsAgent || kind.isAboutDelay || kind == .switchover)
            case .verify: kind.stopsAgent || [.verify, .drillEnd, .switchover].contains(kind)
            case .restore: kind.stopsAgent
            case .retry, .backup, .agentRestart, .agentReplacement: false
            }
        }
    }

    private let storage: Mutex<[Entry]> = Mutex([])

    var entries: [Entry] { storage.withLock { $0 } }
    var running: [Entry] { entries.filter { $0.ended == nil } }

    func begin(_ command: PlannedCommand, at site: Int) -> Entry {
        let entry: Entry = Entry(command: command, site: site, began: Workload.now)
        storage.withLock { $0.append(entry) }
        return entry
    }

    func end(_ entry: Entry, hasSucceeded: Bool) {
        storage.withLock { entries in
            for index in entries.indices where entries[index].command.number == entry.command.number {
                entries[index].ended = Workload.now
                entries[index].hasSucceeded = hasSucceeded
            }
        }
    }

    /// The other commands that have run at any time since `entry` began.
    func others(since entry: Entry) -> [Entry] {
        entries.filter { $0.command.number != entry.command.number && $0.period.upperBound >= entry.began }
    }

    /// A command that explains why the effect of `entry` may not be seen.
    func interference(with entry: Entry) -> Entry? { others(since: entry).first { $0.mayUndo(entry) } }

    /// For each kind, how many commands were issued and how many of them succeeded.
    var totals: [(kind: PlannedCommand.Kind, issued: Int, succeeded: Int)] {
        let entries: [Entry] = entries
        return PlannedCommand.Kind.allCases.map { kind in
            (kind, entries.count { $0.kind == kind }, entries.count { $0.kind == kind && $0.hasSucceeded })
        }
    }
}
