import ClusterCore
import Foundation
import Logging
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication

/// Measures the age of the primary site's writes that have not left the site yet.
@NodeLoop
final class UnshippedWriteMonitor: GaleraSiteComponent {
    private let capture: BridgeBinlogCapture
    private var estimate: CaptureLagEstimate
    /// When the site's writes were all captured, by the end of the log then. The oldest sample is committed.
    private var samples: [(lsn: LSN, time: Date)] = []
    private var savedTime: Date = .distantPast
    /// The age of the oldest write that is only in the nodes' binlogs; nil at a standby site.
    private(set) var captureLagSeconds: Double?
    /// The age of the oldest write that no other member has acknowledged; nil at a standby site, and at the only site.
    private(set) var atRiskSeconds: Double?

    private static let estimateKey: String = "capture_lag"
    private static let saveIntervalSeconds: TimeInterval = 15

    init(_ capture: BridgeBinlogCapture) {
        self.capture = capture
        // Binlogs keep ageing while the agent is offline, so the estimate must survive a restart.
        estimate =
            capture.loadState(Self.estimateKey, "cannot read the capture's lag; it is measured from now")
            ?? CaptureLagEstimate(time: capture.clock.date)
    }

    var site: GaleraSite { capture.site }

    func update() {
        (captureLagSeconds, atRiskSeconds) = (nil, nil)
        if !cluster.isLeader { samples = [] }
        // A site that is handed over has shipped its writes, or an administrator has given them up.
        if case .draining(.handingOver, _, _) = site.state, site.lease.isRecorded { publish(lossSeconds: 0) }
        if cluster.isLeader, var captured = capture.resumePosition {
            captured.advance(to: capture.captured)
            let lag = estimate.advance(
                isCaughtUp: captured.covers(written) && !capture.isStalled && !site.mayTakeUnseenWrites,
                lastCaptured: capture.lastEventTime, now: clock.date)
            captureLagSeconds = lag
            measureFailoverLoss()
            if !cluster.otherSites.isEmpty {
                let acknowledged = cluster.peers.map(\.match).max() ?? .zero
                atRiskSeconds = max(lag, cluster.ageOfTransaction(after: acknowledged) ?? 0, secondsOutOfReach)
            }
        } else if site.state.serving == .replica || continuity.record.standby != nil {
            estimate.time = clock.date
        }
        guard abs(estimate.time.timeIntervalSince(savedTime)) >= Self.saveIntervalSeconds else { return }
        savedTime = estimate.time
        saveState(estimate, as: Self.estimateKey)
    }

    /// For how long all other sites have been offline, if the log no longer reaches any of them. A witness's copy of the
    /// later entries is of no use to them.
    private var secondsOutOfReach: Double {
        let sites: [NodeNumber] = cluster.otherSites.map(\.number)
        guard sites.allSatisfy(cluster.leftBehind.contains) else { return 0 }
        return (sites.compactMap(cluster.timeSinceContact).min() ?? .zero) / .seconds(1)
    }

    /// Any majority has the committed entries, so a failover loses the writes after them.
    private func measureFailoverLoss() {
        if samples.last?.lsn == cluster.last { samples.removeLast() }
        samples.append((cluster.last, estimate.time))
        samples.removeFirst(samples.lastIndex { $0.lsn <= cluster.committed } ?? 0)
        guard site.lease.isRecorded else { return }
        if case .draining(.handingOver, _, _) = site.state { return }
        let seconds: Double = max(0, clock.date.timeIntervalSince(samples[0].time))
        let known: Double? = cluster.failoverLoss.flatMap { $0.member == identity.number ? $0.seconds : nil }
        // The time since the site's failure does not count.
        publish(lossSeconds: site.isWritable ? seconds : min(seconds, known ?? 0))
    }

    private func publish(lossSeconds: Double) {
        // Members keep the newest measurement, even if this host's clock has been set back.
        let time: Date = max(clock.date, (cluster.failoverLoss?.time ?? .distantPast) + 0.001)
        peers.record(FailoverLoss(member: identity.number, term: cluster.term, time: time, seconds: lossSeconds))
    }

    /// The cluster's last known write. Unreachable nodes count too: losing them ships nothing.
    private var written: GTIDPosition {
        capture.lastWrite(on: site.ownNodes.filter { $0.observation?.stateID == site.expected?.stateID })
    }
}

/// The time before which all writes of a Galera cluster have been captured.
struct CaptureLagEstimate: Codable, Sendable {
    var time: Date

    /// - Parameter lastCaptured: The binlog timestamp of the last captured transaction.
    /// - Returns: The maximum age of a write that has not been captured, in seconds.
    mutating func advance(isCaughtUp: Bool, lastCaptured: Date?, now: Date) -> Double {
        if isCaughtUp {
            time = now
        } else if let lastCaptured, lastCaptured <= now {
            // A session can set any timestamp, so one in the future proves nothing.
            time = max(time, lastCaptured)
        }
        return max(0, now.timeIntervalSince(time))
    }
}
