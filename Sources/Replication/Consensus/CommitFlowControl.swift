import APIModel
import ClusterCore
import Config
import DequeModule
import Logging
import NIOCore
import Platform
import Probes
import ReplicatedLog

/// Throttles commits while the disk is nearly full or appliers are far behind, and tracks members that are catching up.
@NodeLoop
package final class CommitFlowControl {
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

    /// Why this node accepts no data; nil while it does.
    package var obstacle: String? {
        guard disk.isReached else { return nil }
        return
            "the disk of \(directory) has \(availableBytes >> 20) MB free, and \(disk.reserveBytes >> 20) MB are kept as a "
            + "reserve; free some space, and the agent continues automatically"
    }

    /// When the disk became full, or when this node last tried to resign because of that.
    private var fullSince: ClusterCore.Instant?
    /// The grace period before a leader with a full disk resigns, since a failover interrupts clients.
    private static let resignAfter = Duration.seconds(10)

    /// Whether the leader should resign because its disk is full. Returns true at most once per grace period.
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
            """
            commits are slowed down until \($0.member), whose database is \($0.bytes >> 20) MB (\(Int($0.seconds)) s) \
            behind, has caught up (replication.max_apply_lag_mb, _seconds). Check that member's disk and load, or \
            raise these limits
            """
        }
    }

    private func checkAppliers(_ reports: [NodeNumber: ReceivedPeerReport], _ now: ClusterCore.Instant) {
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

    /// The apply lag of each voter that has reported recently. Offline members do not throttle commits.
    private func applierLags(_ reports: [NodeNumber: ReceivedPeerReport], _ now: ClusterCore.Instant) -> [ApplyLagLimit
        .Lag]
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

    /// The progress of members that are far behind. Empty unless this node leads.
    package var catchUps: [NodeNumber: CatchUpProgress] {
        consensus.raft.peers.reduce(into: [:]) { result, peer in
            result[peer.peer] = estimators[peer.peer]?.state(entriesLeft: consensus.raft.last - peer.match)
        }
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
        // An offline member makes no progress to log.
        guard let contact = peer.lastContact, now.duration(since: contact) < Self.logInterval else { return }
        if let logged = loggedAt[peer.peer], now.duration(since: logged) < Self.logInterval, wasCatchingUp { return }
        loggedAt[peer.peer] = now
        logger.notice(
            "\(id) is catching up: \(state.description)")
    }
}

extension CatchUpProgress {
    /// The progress as text, such as `12345 entries (512 MB) to go at 11 MB/s, about 46 s`.
    package var description: String {
        let rate = bytesPerSecond >= 10 << 20 ? "\(bytesPerSecond >> 20) MB/s" : "\(bytesPerSecond >> 10) KB/s"
        let eta = etaSeconds.map { ", about \(roughTime(seconds: $0))" } ?? ""
        return "\(entriesLeft) entries (\(bytesLeft >> 20) MB) to go at \(rate)\(eta)"
    }
}

/// Detects a nearly full disk early enough that no write fails, with hysteresis.
struct DiskSpaceLimit: Sendable, Equatable {
    /// Bytes that must stay free.
    let reserveBytes: UInt64
    private(set) var isReached = false

    init(reserveBytes: UInt64) { self.reserveBytes = reserveBytes }

    /// - Parameter segmentBytes: The space that the log preallocates at a time.
    /// - Parameter windowBytes: The data that may still arrive after the limit is reached.
    init(segmentBytes: Int, windowBytes: Int) {
        self.init(reserveBytes: UInt64(segmentBytes) + UInt64(windowBytes) + Self.marginBytes)
    }

    /// Extra free space for the state store and other users of the disk.
    static let marginBytes: UInt64 = 64 << 20

    mutating func update(availableBytes: UInt64) {
        isReached = availableBytes < (isReached ? reserveBytes + reserveBytes / 4 : reserveBytes)
    }
}

/// Decides whether apply lag throttles commits, by `replication.max_apply_lag_mb` and
/// `replication.max_apply_lag_seconds`. Zero disables a limit.
struct ApplyLagLimit: Sendable, Equatable {
    struct Lag: Sendable, Equatable {
        var member: String
        var bytes: UInt64
        var seconds: Double
    }

    let bytesMax: UInt64
    let secondsMax: Double
    /// The member that commits wait for; nil while they wait for none.
    private(set) var slowest: Lag?

    init(maxMB: Int, maxSeconds: Int) {
        bytesMax = UInt64(maxMB) << 20
        secondsMax = Double(maxSeconds)
    }

    var isOff: Bool { bytesMax == 0 && secondsMax == 0 }

    /// Throttling ends when all members are back within 90 % of the limits.
    mutating func update(_ lags: [Lag]) {
        let share = slowest == nil ? 1 : 0.9
        slowest = lags.filter { exceeds($0, share: share) }.max { $0.bytes < $1.bytes }
    }

    private func exceeds(_ lag: Lag, share: Double) -> Bool {
        (bytesMax > 0 && Double(lag.bytes) > share * Double(bytesMax))
            || (secondsMax > 0 && lag.seconds > share * secondsMax)
    }
}

/// Estimates a lagging member's catch-up rate and remaining time from periodic samples of its position.
struct CatchUpEstimator: Sendable {
    /// A catch-up starts when the backlog reaches `beginBytes`, and ends when it falls to `endBytes`.
    static let beginBytes: UInt64 = 4 << 20
    static let endBytes: UInt64 = 512 << 10
    /// The number of samples over which rates are averaged.
    static let samplesMax = 20

    private struct Sample {
        var at: ClusterCore.Instant
        var left: UInt64
        /// The bytes that the member has acknowledged since the first sample.
        var confirmed: UInt64
    }
    private var samples: Deque<Sample> = []
    private var match: LSN?
    private var confirmed: UInt64 = 0
    private(set) var bytesAtBegin: UInt64?

    var isCatchingUp: Bool { bytesAtBegin != nil }

    /// Adds a sample.
    ///
    /// - Parameter match: The last entry that the member has on disk.
    /// - Parameter left: The bytes of the log after `match`.
    /// - Parameter bytesAfter: Returns the bytes of the log after any LSN.
    mutating func update(match: LSN, left: UInt64, now: ClusterCore.Instant, bytesAfter: (LSN) -> UInt64) {
        if let before = self.match, match > before {
            let then = bytesAfter(before)
            confirmed += then > left ? then - left : 0
        }
        self.match = match
        samples.append(Sample(at: now, left: left, confirmed: confirmed))
        if samples.count > Self.samplesMax { samples.removeFirst() }
        if bytesAtBegin == nil, left >= Self.beginBytes {
            bytesAtBegin = left
        } else if left <= Self.endBytes {
            bytesAtBegin = nil
        }
        if let begin = bytesAtBegin { bytesAtBegin = max(begin, left) }
    }

    /// Nil while the member is not behind.
    func state(entriesLeft: UInt64) -> CatchUpProgress? {
        guard let bytesAtBegin, let first = samples.first, let last = samples.last else { return nil }
        let seconds = last.at > first.at ? (last.at - first.at) / .seconds(1) : .infinity
        let rate = Double(last.confirmed - first.confirmed) / seconds
        // The estimate uses the rate at which the backlog shrinks, which accounts for new writes.
        let nearer = (Double(first.left) - Double(last.left)) / seconds
        return CatchUpProgress(
            entriesLeft: entriesLeft, bytesLeft: last.left, bytesPerSecond: UInt64(max(0, rate)),
            etaSeconds: nearer > 1 ? Double(last.left) / nearer : nil, bytesAtBegin: bytesAtBegin)
    }
}
