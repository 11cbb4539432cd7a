import ClusterCore
import Logging
import NIOPosix
import Probes
import ReplicatedLog
import Replication

/// A database whose content cannot be proven to match the log, and how it is trusted when there is no other to copy.
extension DatabaseDriver {
    /// Nil while the database works, or may still prove good.
    package var doubt: Doubt? {
        switch role.state {
        case .needsProvision: inspectedDoubt
        case .diverged: !hasExported ? nil : cluster.divergedAt == nil ? inspectedDoubt : .unusable
        case .down: damage == nil ? nil : .unusable
        case .recovering, .replica: stoppedAt == nil ? nil : .unusable
        case .starting, .restarting, .adopted, .promoting, .primary, .draining, .fencing,
            .rebuilding, .stopped:
            nil
        }
    }

    /// The result of an inspection after which only a copy, or ``trust()``, lets the database continue.
    func needsCopy(_ doubt: Doubt, _ reason: String) -> HistoryComparison {
        inspectedDoubt = records.flags.contains(.isBlank) ? .unusable : doubt
        return .purged(reason: reason)
    }

    /// Lets a database that is in doubt continue as if it were complete.
    package func trust() {
        isTrusted = true
        handle(.trusted)
    }

    /// A restart makes the inspection find that a running replica needs a copy.
    package func inspectIfOutdated() {
        if role.state == .replica, records.flags.contains(.predatesTrust) { handle(.restart(reason: Self.outdated)) }
    }

    static let outdated =
        "the cluster has continued with a database that was in doubt, and this one is not a copy of it"
    /// Removes every reason for doubt, so that the inspection succeeds.
    func acceptAsComplete() async throws {
        let control = try requireControl()
        let seen = try await control.observe()
        let hasOrphans = if case .orphans = try await compareWithLog() { true } else { false }
        if hasOrphans || !seen.position.covers(records.proven) {
            try await control.setPosition(position(through: cluster.committed))
        }
        (channelMark, records.ddlCheckpoint) = (nil, nil)
        records.flags.remove(.predatesTrust)
        records.trustedAt = cluster.committed
        _ = try await recoverLostChanges(isTrusted: true)
        try await threads.runIfActive { [unlogged] in try unlogged.clear() }
        (binlogFailure, mayLackChanges, isTrusted) = (nil, false, false)
    }

    /// Whether a database with orphans also has every transaction of the log.
    func holdsWholeLog() async throws -> Bool {
        let (log, held) = (cluster.log, comparedState.gtids)
        return try await threads.runIfActive {
            try log.state(through: log.last).position.gtids.allSatisfy { last in
                held.contains { $0.domain == last.domain && $0.server == last.server && $0.sequence >= last.sequence }
            }
        }
    }

    // MARK: A binary log that has switched itself off

    /// What the server was when it could not create its next binary log.
    enum BinlogFailure {
        case onPrimary, onReplica

        var reason: String {
            switch self {
            case .onPrimary: "its binary log switched itself off, so it may hold writes that no other member has"
            case .onReplica: "its binary log switched itself off, and has a gap"
            }
        }
    }

    /// MariaDB goes on committing then, without waiting for the quorum. Only a restart switches the binary log on again.
    func binlogClosed() {
        switch role.state {
        case .replica, .recovering: binlogFailure = binlogFailure ?? .onReplica
        case .adopted, .promoting, .primary, .draining:
            binlogFailure = .onPrimary
            handle(.guaranteeBroken(reason: BinlogFailure.onPrimary.reason))
        case .down, .starting, .restarting, .fencing, .diverged, .needsProvision, .rebuilding, .stopped: break
        }
        lost("it could not create its next binary log, and has switched logging off; see its error log")
    }

    /// Makes the suspicion outlive this agent, or learns of one from an earlier run.
    func persistBinlogFailure() async throws {
        let isSuspected = binlogFailure == .onPrimary
        let isRecorded = try await threads.runIfActive { [unlogged] in
            if isSuspected, !unlogged.areSuspected { try unlogged.suspect() }
            return unlogged.areSuspected
        }
        if isRecorded { binlogFailure = .onPrimary }
    }
}
