import APIModel
import ClusterCore
import Config
import Logging
import NIOCore
import Platform
import Probes
import ReplicatedLog
import WANLink

/// Slows commits down, or stops them, while the disk is too full or appliers are too far behind. Says how far members are that catch up.
@NodeLoop
package final class FlowControl {
    private let consensus: Consensus
    private let directory: String
    private let logger: Logger
    private var estimators: [NodeNumber: CatchUpEstimator] = [:]
    private var loggedAt: [NodeNumber: ClusterCore.Instant] = [:]
    private var disk: DiskSpaceLimit
    private var lag: ApplyLagLimit
    private var availableBytes: UInt64 = 0

    /// How often a catch-up is logged.
    private static let logInterval: Duration = .seconds(5)

    package init(_ consensus: Consensus) {
        let configuration = consensus.configuration
        self.consensus = consensus
        logger = consensus.logger
        directory = configuration.node.dataDirectory
        disk = DiskSpaceLimit(
            segmentBytes: configuration.wal.segmentSizeMB << 20, windowBytes: configuration.link.windowMB << 20)
        lag = ApplyLagLimit(
            maxMB: configuration.replication.maxApplyLagMB, maxSeconds: configuration.replication.maxApplyLagSeconds)
    }

    package func update() {
        let now = consensus.clock.now
        checkDisk()
        checkCatchUps(now)
        checkAppliers(consensus.cluster.reports, now)
    }

    // MARK: The disk

    /// Why this node takes nothing in; nil while it does.
    package var obstacle: String? {
        guard disk.isReached else { return nil }
        return
            "the disk of \(directory) has \(availableBytes >> 20) MB free, and \(disk.reserveBytes >> 20) MB are kept as a "
            + "reserve; free some space, and the agent continues by itself"
    }

    /// Since when there has been no room, or the last time that this node was to resign.
    private var fullSince: ClusterCore.Instant?
    /// Somebody may free some space at once, and a change of the leader interrupts clients.
    private static let resignAfter = Duration.seconds(10)

    /// Whether a leader should let another member lead, since all commits wait for room here. Once in ten seconds.
    package func mustResign(_ now: ClusterCore.Instant) -> Bool {
        guard disk.isReached else {
            fullSince = nil
            return false
        }
        guard let since = fullSince, now.duration(since: since) >= Self.resignAfter else {
            fullSince = fullSince ?? now
            return false
        }
        fullSince = now
        return true
    }

    private func checkDisk() {
        do throws(DiskSpace.Failure) {
            availableBytes = try DiskSpace(of: directory).availableBytes
        } catch {
            logger.debug("\(error)")
            return
        }
        let wasReached = disk.isReached
        disk.update(availableBytes: availableBytes)
        if disk.isReached != wasReached {
            consensus.capture?.hold(.disk, disk.isReached)
            if let obstacle {
                logger.error("this node accepts no more data: \(obstacle)")
            } else {
                logger.notice("there is room on the disk again; this node accepts data")
            }
        }
        consensus.cluster.isDiskFull = disk.isReached
        consensus.reportQueuedBytes()
    }

    // MARK: Appliers

    package var throttleReason: String? {
        lag.slowest.map {
            "commits are slowed down until \($0.member), whose database is \($0.bytes >> 20) MB "
                + "(\(Int($0.seconds)) s) behind, has caught up (replication.max_apply_lag_mb, _seconds)"
        }
    }

    private func checkAppliers(_ reports: [NodeNumber: ReceivedReport], _ now: ClusterCore.Instant) {
        guard !lag.isOff else { return }
        let was = lag.slowest?.member
        lag.update(consensus.raft.role == .leader ? applierLags(reports, now) : [])
        guard lag.slowest?.member != was else { return }
        consensus.capture?.hold(.appliers, lag.slowest != nil)
        if let throttleReason {
            logger.warning("\(throttleReason)")
        } else {
            logger.notice("commits are no longer slowed down")
        }
    }

    /// Of the voters with a database that were heard of lately. Offline members do not throttle commits.
    private func applierLags(_ reports: [NodeNumber: ReceivedReport], _ now: ClusterCore.Instant) -> [ApplyLagLimit.Lag]
    {
        let raft = consensus.raft
        let committed = consensus.log.bytes(after: raft.committed)
        return raft.membership.members.compactMap { member in
            guard member.number != raft.node, member.role == .voter,
                let report = reports[member.number]?.recent(now), report.database == .replica
            else { return nil }
            let behind = consensus.log.bytes(after: min(report.applied, raft.committed))
            return ApplyLagLimit.Lag(
                member: member.id, bytes: behind > committed ? behind - committed : 0,
                seconds: report.lagSeconds ?? 0)
        }
    }

    // MARK: Peers

    /// Of the members that are far behind, on the leader.
    package var catchUps: [NodeNumber: CatchUpProgress] {
        var result: [NodeNumber: CatchUpProgress] = [:]
        for (peer, estimator) in estimators {
            guard let match = consensus.raft.progress(of: peer)?.match else { continue }
            result[peer] = estimator.state(entriesLeft: consensus.raft.last - match)
        }
        return result
    }

    private func checkCatchUps(_ now: ClusterCore.Instant) {
        let (raft, log) = (consensus.raft, consensus.log)
        guard raft.role == .leader else { return estimators.removeAll() }
        for peer in raft.peers {
            guard peer.state != .needsProvision else {
                estimators[peer.peer] = nil
                continue
            }
            var estimator = estimators[peer.peer] ?? CatchUpEstimator()
            let wasCatchingUp = estimator.isCatchingUp
            estimator.update(match: peer.match, left: log.bytes(after: peer.match), now: now) { log.bytes(after: $0) }
            estimators[peer.peer] = estimator
            logCatchUp(peer, estimator, wasCatchingUp: wasCatchingUp, now)
        }
        for peer in estimators.keys where raft.progress(of: peer) == nil { estimators[peer] = nil }
    }

    private func logCatchUp(
        _ peer: PeerProgress, _ estimator: CatchUpEstimator, wasCatchingUp: Bool, _ now: ClusterCore.Instant
    ) {
        let id = consensus.raft.membership[peer.peer]?.id ?? "member \(peer.peer)"
        guard let state = estimator.state(entriesLeft: consensus.raft.last - peer.match) else {
            if wasCatchingUp { logger.notice("\(id) has caught up") }
            return
        }
        // One that is down catches up when it is back.
        guard let contact = peer.lastContact, now.duration(since: contact) < Self.logInterval else { return }
        if let logged = loggedAt[peer.peer], now.duration(since: logged) < Self.logInterval, wasCatchingUp { return }
        loggedAt[peer.peer] = now
        logger.notice(
            "\(id) is catching up: \(state.description)")
    }
}

extension CatchUpProgress {
    /// `12,345 entries (512 MB) to go at 11 MB/s, about 46 s`
    package var description: String {
        let rate = bytesPerSecond >= 10 << 20 ? "\(bytesPerSecond >> 20) MB/s" : "\(bytesPerSecond >> 10) KB/s"
        let eta = etaSeconds.map { ", about \(roughTime(seconds: $0))" } ?? ""
        return "\(entriesLeft) entries (\(bytesLeft >> 20) MB) to go at \(rate)\(eta)"
    }
}
