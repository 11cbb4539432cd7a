import ClusterCore
import Jobs
import Logging
import MariaDBClient
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication

/// Compares the GTIDs of the primary site's nodes with the log at equal seqnos, and realigns them if they differ. So the
/// capture can move to any node. (Decision 58)
@NodeLoop
final class GTIDAuditor: GaleraSiteComponent {
    /// The comparison of one node under load. It takes several rounds, because the log must catch up with the sample.
    private struct Audit {
        let seen: GaleraObservation
        let begun: ClusterCore.Instant
        var sample: NumberedSeqno?
    }

    private let capture: BridgeBinlogCapture
    private let starter: CaptureStarter
    private var audits: [GaleraNodeID: Audit] = [:]
    private lazy var auditing: Job = jobs.makeJob("comparing the nodes' GTIDs")
    private lazy var aligning: Job = jobs.makeJob("aligning the nodes' GTIDs", backoff: .fixed(Self.interval))

    /// How often a node that is in step is sampled.
    private static let interval: Duration = .seconds(5)

    init(_ capture: BridgeBinlogCapture, _ starter: CaptureStarter) {
        (self.capture, self.starter) = (capture, starter)
    }

    var site: GaleraSite { capture.site }

    /// The node that the capture reads.
    private var source: MonitoredGaleraNode? {
        if case .sourcing(.running(let id), _) = site.state, capture.isAttached { site[id] } else { nil }
    }

    var warnings: [String] {
        site.usableNodes.filter { source != nil && $0.defect?.cause.kind == .misnumbered }.map {
            "\($0.name) gives transactions other GTIDs than the rest of its cluster, so the bridge cannot use it. "
                + (aligning.failure.map { "Aligning them has failed: \($0)" }
                    ?? "The agent aligns them unless it is paused")
        }
    }

    func reconcile() {
        guard let source, let domain = site.ownDomain else { return audits = [:] }
        if aligning.isRunning { return }
        compareIdleNodes(with: source, logged: capture.captured.sequence(in: domain))
        auditing.startIfDue { [self] in
            for node in site.usableNodes where self.source != nil {
                do { try await audit(node, in: domain) } catch {
                    audits[node.id] = nil
                    logger.debug("cannot compare the GTIDs of \(node.name)", metadata: ["error": "\(error)"])
                }
            }
        }
    }

    /// Without commits, equal seqnos must mean equal counters.
    private func compareIdleNodes(with source: MonitoredGaleraNode, logged: UInt64) {
        guard source.isIdle, let reference = source.observationSinceSyncPoint, reference.lastLogged <= logged,
            reference.counter.sequence == logged || reference.counter.sequence > logged && !capture.hasRestartAhead
        else { return }
        // A counter that is ahead of the binlog belongs to DDL that has failed, or that is still running.
        continuity.noteIdle(at: NumberedSeqno(seqno: reference.lastCommitted, sequence: logged))
        for node in site.usableNodes where node.isIdle {
            guard let seen = node.observationSinceSyncPoint, seen.lastCommitted == reference.lastCommitted else {
                continue
            }
            if seen.counter.sequence == reference.counter.sequence, seen.lastLogged <= logged {
                if continuity.needsSyncPoint(node) { continuity.setSyncPoint(node, seen, at: logged) }
            } else if reference.counter.sequence == logged {
                foundShifted(node, logged: logged)
            }
        }
    }

    private func audit(_ node: MonitoredGaleraNode, in domain: UInt32) async throws {
        guard let seen = node.observationSinceSyncPoint else { return }
        guard let audit = audits[node.id], audit.seen.nodeID == seen.nodeID else {
            return audits[node.id] = Audit(seen: seen, begun: clock.now)
        }
        guard let sample = audit.sample else {
            guard seen.binlogEnd != audit.seen.binlogEnd,
                continuity.needsSyncPoint(node) || clock.now > audit.begun + Self.interval
            else { return }
            let sample = try await node.connection.sample(after: audit.seen.binlogEnd, in: domain)
            if sample == nil { audits[node.id] = nil } else { audits[node.id]?.sample = sample }
            return
        }
        let end = try await continuity.logEnd()
        guard end.anchor?.seqno ?? 0 >= sample.seqno, let last = end.last else { return }
        var before = end.position.excluding(domain)
        before.advance(to: GTID(domain: domain, server: last.server, sequence: max(1, sample.sequence) - 1))
        let logged: LoggedTransaction? = try await readLog { [before] log in
            guard case .success = try log.retainedStart(for: before) else { return nil }
            return try log.transaction(after: before)
        }
        guard audits.removeValue(forKey: node.id) != nil, source != nil else { return }
        if logged?.gtid.sequence == sample.sequence, logged?.seqno == sample.seqno {
            if continuity.needsSyncPoint(node) { continuity.setSyncPoint(node, seen, at: sample.sequence) }
        } else if node !== source,
            sample.sequence > end.floor
                ? logged != nil || sample.sequence > end.sequence : seen.counter.sequence < end.floor
        {
            foundShifted(node, logged: end.sequence)
        }
    }

    private func foundShifted(_ node: MonitoredGaleraNode, logged: UInt64) {
        if node.defect?.cause.kind != .misnumbered {
            logger.warning(
                """
                \(node.name) gives transactions other GTIDs than the rest of its cluster; aligning them. Nothing \
                needs to be done, but the GTIDs will jump: /usr/share/doc/wolfscale/docs/bridge/power.md#gtids-jump
                """)
            history.record("galera", "the GTIDs of \(node.name) are shifted")
        }
        node.defect = (BinlogDefect(.misnumbered, "its GTIDs differ from those of the other nodes"), logged)
        guard !cluster.isPaused, !capture.isPaused else { return }
        aligning.startIfDue { [self] in
            aligning.postpone(by: Self.interval)
            try await realign(above: logged)
        }
    }

    /// Makes the nodes of the running primary site continue with one GTID sequence number, above `floor`.
    func realign(above floor: UInt64) async throws {
        defer {
            audits = [:]
            for node in site.usableNodes { node.syncPointSetAt = clock.now }
        }
        let readings = try await continuity.survey(to: continuity.logEnd())
        guard case .sourcing(.running, _) = site.state else {
            throw AgentError("the agent is not reading this site's binary log at the moment")
        }
        // With one server id, the marker is shipped like any other write, and applications notice nothing.
        guard readings.haveMixedServerIDs else { return try await continuity.alignCounters(above: floor) }
        starter.renumberingFloor = floor
        capture.intake.end("it restarts to align the nodes' GTIDs")
    }
}
