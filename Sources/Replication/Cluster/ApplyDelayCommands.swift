import APIModel
import ClusterCore
import Config
import Foundation
import Logging
import NIOPosix
import Platform
import ReplicatedLog

/// Runs `wolfscale delay` at a delayed member. Each order is on disk before it is confirmed, and before it releases
/// anything. (I20)
@NodeLoop
package struct ApplyDelayCommands {
    private let delay: ApplyDelay
    private let peers: PeerMessenger

    package init(_ environment: NodeEnvironment) { (delay, peers) = (environment.applyDelay, environment.peers) }

    private var cluster: ClusterView { delay.cluster }
    private var id: String { delay.configuration.node.id }

    /// The member's status, with the transaction that comes next.
    package func status() async throws -> ApplyDelayStatus { try await status(in: requireState()) }

    /// Sends nothing more to the database. It still applies what it has received.
    package func hold() async throws -> ApplyDelayStatus {
        try await change("held") {
            try requireHoldable()
            // An earlier `forward` may still be in progress.
            try await save(hold(through: delay.passed), holdingMeanwhile: true)
        }
    }

    /// Holds the member just before a transaction or a time. Returns at once; the database then applies the rest.
    package func forward(_ request: DelayForwardRequest) async throws -> ApplyDelayStatus {
        let target: Target = try Target(request, now: cluster.clock.date)
        return try await change("rolling forward to just before \(target)") {
            try requireHoldable()
            guard let own = cluster.report(of: cluster.node), own.applied > .zero || own.database == .replica else {
                throw AdministrationError.unavailable(
                    reason: "the position of the database is not known yet; see `wolfscale status`, and try again",
                    retryAfterSeconds: 2)
            }
            delay.reconcile(applied: own.applied)
            // The schedule must not release the target while it is being searched for.
            let before: ApplyDelayRecord = delay.record
            delay.record = hold(through: delay.passed)
            let stop: LSN
            do { stop = try await findStop(before: target) } catch {
                delay.record = before
                throw error
            }
            try await save(hold(through: max(stop, delay.passed)))
        }
    }

    /// Ends a hold or a suspension. Everything that is older than the delay is applied at once.
    package func resume() async throws -> ApplyDelayStatus {
        try await change("resumed") { try await save(.scheduled) }
    }

    /// Applies the whole backlog, and makes the member an ordinary one until ``resume()``.
    package func suspend() async throws -> ApplyDelayStatus {
        try await change("suspended") {
            if case .suspended = delay.record { return }
            try await save(.suspended(since: cluster.clock.date))
        }
    }

    // MARK: Changing the record

    private func change(_ event: String, _ body: @NodeLoop () async throws -> Void) async throws -> ApplyDelayStatus {
        _ = try requireState()
        guard !delay.isChanging else {
            throw AdministrationError.unavailable(
                reason: "another `wolfscale delay` command is in progress; try again", retryAfterSeconds: 1)
        }
        delay.isChanging = true
        defer { delay.isChanging = false }
        try await body()
        delay.logger.notice("the delayed member: \(event)", metadata: ["released": "\(delay.released)"])
        delay.history.record("delay", "the delayed member: \(event)")
        peers.sendReport()
        cluster.routingChanged()
        // A hold can outlast the setting. Then no delay remains when the hold ends.
        return try await status(in: delay.state ?? .scheduled)
    }

    private func hold(through lsn: LSN) -> ApplyDelayRecord {
        let position: RaftLogPosition = RaftLogPosition(lsn: lsn, term: cluster.term(at: lsn) ?? .zero)
        guard case .held(_, let since) = delay.record else {
            return .held(through: position, since: cluster.clock.date)
        }
        return .held(through: position, since: since)
    }

    /// - Parameter holdingMeanwhile: Puts the record in force before the write, because it only holds more back.
    private func save(_ record: ApplyDelayRecord, holdingMeanwhile: Bool = false) async throws {
        if holdingMeanwhile { delay.record = record }
        do {
            try await cluster.threads.runIfActive { [directory = delay.configuration.node.dataDirectory] in
                try record.write(in: directory)
            }
        } catch {
            throw AdministrationError.refused(
                reason: "the order was not saved: \(error). Free some space or check the disk, and repeat the command"
                    + (delay.isHeld ? ". \(id) is held meanwhile, but a restart of its agent may end that" : ""))
        }
        delay.record = record
    }

    private func requireState() throws(AdministrationError) -> ApplyDelayStatus.State {
        if let state = delay.state { return state }
        let delayed: [String] = cluster.others.filter(cluster.isDelayed).map(\.id)
        throw .refused(
            reason: "\(id) is not delayed. "
                + (delayed.isEmpty
                    ? "To delay a learner or a standby site, set replication.delay_seconds there"
                    : "Run the command on \(delayed.joined(separator: " or "))"))
    }

    private func requireHoldable() throws(AdministrationError) {
        if delay.isInForce, let reason = delay.obstacleToHolding() { throw .refused(reason: reason) }
        guard let status = delay.status, !status.state.isInForce else { return }
        throw .refused(
            reason: "\(id) has no older data, because its delay is \(status.summary). "
                + "Use `wolfscale restore --table` with a backup instead")
    }

    private func status(in state: ApplyDelayStatus.State) async throws -> ApplyDelayStatus {
        var status: ApplyDelayStatus = delay.status(in: state)
        let (released, committed): (LSN, LSN) = (status.releasedLSN, cluster.committed)
        let next: (gtid: GTID, time: Date?)? = try await cluster.threads.runIfActive { [log = cluster.log] in
            try log.transaction(after: max(released, log.first.previous), through: committed)
        }
        status.next = next.map { ApplyDelayStatus.Transaction(gtid: "\($0.gtid)", time: $0.time?.formatted(.iso8601)) }
        return status
    }

    // MARK: Finding the target

    private enum Target: CustomStringConvertible, Sendable {
        case gtid(GTID)
        case time(Date)

        init(_ request: DelayForwardRequest, now: Date) throws(AdministrationError) {
            switch (request.beforeGTID, request.beforeTime) {
            case (let text?, nil):
                guard let gtid = GTID(text) else { throw .invalid(reason: "give a GTID like 0-1-42, not \(text)") }
                self = .gtid(gtid)
            case (nil, let text?):
                guard let time = Date(iso8601: text) else {
                    throw .invalid(reason: "give a time like 2026-12-17T14:05:00Z, not \(text)")
                }
                guard time <= now else { throw .invalid(reason: "\(text) is in the future; give an earlier time") }
                self = .time(time)
            case (nil, nil), (_?, _?): throw .invalid(reason: "give either 'before_gtid' or 'before_time'")
            }
        }

        var description: String {
            switch self {
            case .gtid(let gtid): "\(gtid)"
            case .time(let time): time.formatted(.iso8601)
            }
        }
    }

    /// The last entry before `target`. Throws if the database has the target already, or the log lacks it.
    private func findStop(before target: Target) async throws -> LSN {
        let (sent, committed, id): (LSN, LSN, String) = (delay.passed, cluster.committed, id)
        let stop: LSN = try await cluster.threads.runIfActive { [log = cluster.log] in
            let passed: LSN = max(sent, log.first.previous)
            let tooLate: AdministrationError = .refused(
                reason: "\(id) has already applied \(target), or is applying it, and cannot go back. "
                    + "Use `wolfscale restore --table` with a backup instead")
            switch target {
            case .gtid(let gtid):
                guard let lsn = try log.locate(gtid), lsn <= committed else {
                    if try log.state(through: log.first.previous).position.covers(gtid) { throw tooLate }
                    throw AdministrationError.notFound(
                        reason: "the log of \(id) has no transaction \(gtid). Look it up with `wolfscale wal inspect "
                            + "--find`. If it is recent, see `wolfscale status` for the link to the primary")
                }
                guard lsn > passed else { throw tooLate }
                return try log.start(ofCopyAt: lsn.previous)
            case .time(let time):
                let held: GTIDPosition = try log.state(through: passed).position
                // If the log starts after the database's last transaction, only its first entry says how old that is.
                let last: LSN? = try held.gtids.compactMap(log.locate).max() ?? (held.isEmpty ? nil : log.first)
                if let last, try log.commitTime(at: last).map({ $0 >= time }) == true { throw tooLate }
                return try log.start(ofCopyAt: log.lastEntry(before: time, after: passed, through: committed))
            }
        }
        guard stop <= delay.gap ?? .limit else {
            throw AdministrationError.refused(
                reason:
                    "the log lacks transactions before \(target), because the primary site has crashed. Roll forward "
                    + "to a time before that crash, or use `wolfscale restore --table` with a backup")
        }
        return stop
    }
}
