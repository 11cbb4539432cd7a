import API
import Backups
import ClusterCore
import Foundation
import Keeper
import Logging
import MariaDBWire
import NIOCore
import NodeRuntime
import Proxy
import ReplicatedLog
import WANLink

/// One running node: it passes on what its parts tell each other. None of them knows it.
///
/// The way of a write: ``Capture`` (enters) → ``Consensus`` (log, peers, commit) → ``Capture`` (acknowledged) and, on every node,
/// ``Relay`` (applied). Who leads is decided in ``Raft``, what the database is in ``DatabaseRole``.
@NodeLoop
final class Node: NodePart {
    let context: NodeContext
    let served: any Served
    let leadership: Leadership
    let primarySite: PrimarySite
    let capture: Capture
    let relay: Relay
    /// Only kept: databases connect to it.
    private let relayServer: BinlogServer
    let flow: FlowControl
    private let retention: Retention
    let credentials: NodeCredentials
    let address: OwnAddress
    let story: StoryTeller
    let permits: RebuildPermits
    let rota: BackupRota
    let orphanService: OrphanService
    let settings: SettingsComparison
    /// Asked by other members for its sessions.
    var proxy: MySQLProxy?

    /// Since when the node has been as ``condition`` says.
    var problemSince: (reason: String, since: Date)?
    private var periodicTasks: RepeatedTask?

    init(_ context: NodeContext, relay: Relay, relayServer: BinlogServer, tls: ServiceTLS) throws {
        let (configuration, consensus, logger) = (context.configuration, context.consensus, context.logger)
        self.context = context
        self.relay = relay
        self.relayServer = relayServer
        leadership = Leadership(context)
        primarySite = PrimarySite(leadership)
        capture = Capture(consensus: consensus, batchEntriesMax: configuration.wal.batchSize)
        flow = FlowControl(configuration: configuration, consensus: consensus, capture: capture, logger: logger)
        retention = Retention(
            log: consensus.log, threads: consensus.threads, retentionHours: configuration.wal.retentionHours,
            maxSizeMB: configuration.wal.maxSizeMB, logger: logger)
        credentials = try NodeCredentials(context, tls: tls)
        address = OwnAddress(context)
        story = StoryTeller(context)
        permits = RebuildPermits(context)
        rota = BackupRota(context)
        switch (configuration.node.role, configuration.replication.mode) {
        case (.witness, _): served = Witness(context, intake: capture.intake)
        case (_, .quorum):
            let driver = try DatabaseAssembly(configuration: configuration, threads: consensus.threads, logger: logger)
                .makeDriver(context, capture: capture, relayServer: relayServer)
            served = ServedDatabase(
                driver, leadership: leadership, relay: relay, flow: flow, story: story, permits: permits, rota: rota)
        case (_, .async):
            let bridge = try BridgeAssembly(configuration: configuration, threads: consensus.threads, logger: logger)
                .makeDriver(context.identity, consensus: consensus, relay: relay, relayServer: relayServer)
            served = ServedSite(bridge, leadership: leadership)
        }
        orphanService = OrphanService(context, served: served)
        settings = SettingsComparison(context, served: served)
        context.speaker = self
    }

    /// For requests that only one kind of node can answer.
    var database: ServedDatabase? { served as? ServedDatabase }
    var site: ServedSite? { served as? ServedSite }

    func start() {
        consensus.replica.onAbandoned = { [weak self] first throws(WALError) in
            let result: Result<Void, WALError> = NodeLoop.assumeIsolated {
                do throws(WALError) { return .success(try self?.exportAbandoned(from: first) ?? ()) } catch {
                    return .failure(error)
                }
            }
            try result.get()
        }
        credentials.start(backups: database?.backups)
        context.network.setDelegate(self)
        context.listeningSince = .now
        consensus.start(observer: self, tickEvery: configuration.raftTickInterval)
        relay.committed(through: consensus.raft.committed)
        admitMembers()
        leadership.refresh()
        consensus.handle(.mayLead(false))
        served.start()
        periodicTasks = NodeLoop.eventLoop.scheduleRepeatedTask(
            initialDelay: .milliseconds(500), delay: .milliseconds(500)
        ) { [weak self] _ in NodeLoop.assumeIsolated { self?.runPeriodicTasks() } }
    }

    // MARK: Twice a second

    private func runPeriodicTasks() {
        context.administration.promoteLearners()
        primarySite.moveVotes()
        address.update()
        context.logDisk.check(work: consensus.log.durable)
        flow.update(context.reports, now: Consensus.now)
        leadership.refresh()
        served.runPeriodicTasks()
        orphanService.runPeriodicTasks()
        rota.runPeriodicTasks()
        permits.resendRequests()
        context.sendReport()
        context.onChange?()
        consensus.replica.markCommitted()
        guard !consensus.replica.hasUnwrittenMetadata else { return }
        retention.run(applied: served.appliedLSN, everywhere: appliedEverywhere, mayLeaveBehind: site == nil) {
            [consensus] in consensus.handle(.trimmed(through: $0))
        }
    }

    /// What the database of every member has; nil while one has not been heard of.
    private var appliedEverywhere: LSN? {
        var lowest = served.appliedLSN
        for member in context.others {
            guard let report = context.reports[member.number] else { return nil }
            lowest = min(lowest, report.content.applied)
        }
        return lowest
    }

    // MARK: The end

    /// The log or the state can't be written any more. Commits may wait in the database, so it is fenced. (I5)
    func fail(_ reason: String) async {
        logger.critical("the agent has to stop", metadata: ["reason": "\(reason)"])
        context.isStopping = true
        do { try await served.stop() } catch {
            logger.critical("the database could not be fenced", metadata: ["error": "\(error)"])
        }
    }

    /// Hands over, drains and stops: the database first, then consensus, then the links.
    func stop() async {
        guard !context.isStopping else { return }
        logger.notice("stopping")
        if let site {
            // The primary site stays where it is while its agent restarts.
            await site.bridge.lease.extendForRestart()
        } else if consensus.raft.role == .leader {
            await leadership.writer?.prepareHandover()
            if let obstacle = await leadership.switchover(to: nil) {
                logger.warning("no other member could take over", metadata: ["reason": "\(obstacle.text)"])
            }
        }
        context.isStopping = true
        do { try await served.stop() } catch {
            logger.error("the database could not be stopped", metadata: ["error": "\(error)"])
        }
        periodicTasks?.cancel()
        credentials.stop()
        address.stop()
        primarySite.stop()
        orphanService.stop()
        consensus.stop()
        context.logDisk.stop()
        consensus.replica.flushMetadata()
        do { try await context.network.close().get() } catch {
            logger.warning("the peer links could not be closed", metadata: ["error": "\(error)"])
        }
        consensus.log.close()
        context.history.flush()
        logger.notice("stopped")
    }
}

// MARK: - What consensus says

extension Node: ConsensusObserver {
    func written() { capture.readOn() }

    func committed(through lsn: LSN) {
        served.committed(through: lsn)
        relay.committed(through: lsn)
        context.administration.committed(through: lsn)
        leadership.refresh()
    }

    func noticed(_ notice: RaftNotice) {
        leadership.counters.count(notice)
        served.noticed(notice)
        let text = notice.text { [consensus] in consensus.raft.membership[$0]?.id ?? "member \($0)" }
        switch notice {
        case .roleChanged(let from, let to, let term, let reason):
            context.sendReport()
            logger.notice("\(text)", metadata: ["term": "\(term)"])
            if to == .leader || from == .leader || to == .candidate { context.record("role", text) }
            if case .quorumLost = reason {
                context.record("resigned", "no majority answers, so this host leads no more")
            }
            if from == .leader {
                context.administration.leadershipLost()
                leadership.transferEnded(nil)
            }
        case .leaderChanged(_, let term):
            logger.notice("\(text)", metadata: ["term": "\(term)"])
            context.record("leader", "\(text) in term \(term)")
        case .electionStarted, .transferStarted, .termEstablished: logger.info("\(text)")
        case .electionNotStarted, .electionStalled:
            logger.debug("\(text)")
            leadership.lastElectionObstacle = text
        case .membershipCommitted(let membership, _):
            context.removedMembers.committed(membership)
            // The next vote, once consensus has dealt with this one.
            NodeLoop.enqueue { [primarySite] in primarySite.moveVotes() }
        case .membershipChanged, .membershipRolledBack: break
        case .transferAborted(_, let obstacle):
            context.record("switchover", text)
            leadership.transferEnded(obstacle)
        case .needsProvision, .provisioned, .diverged, .confirmedEntriesMissing:
            if case .provisioned = notice { logger.notice("\(text)") } else { logger.error("\(text)") }
            context.record("member", text)
        case .malformed: logger.warning("\(text)")
        }
        admitMembers()
        leadership.refresh()
        context.onChange?()
    }

    /// Whose requests the HTTP API takes for a member's.
    private func admitMembers() {
        credentials.passes.update(members: Set(consensus.raft.membership.members.map(\.number.rawValue)))
    }

    /// The log is about to lose everything from `first` on, because the cluster went on without this node. Clients may have been told that
    /// it was written, so it is exported before. Rare enough to keep this node waiting.
    private func exportAbandoned(from first: LSN) throws(WALError) {
        let directory = OrphanFolder.newDirectory(in: configuration.node.dataDirectory + "/orphans", prefix: "log-")
        let export: OrphanExport
        do { export = try OrphanExport.write(consensus.log, from: first, to: directory) } catch {
            logger.critical(
                "transactions that only this log has cannot be exported, so this node stops and keeps them",
                metadata: ["path": "\(directory)", "error": "\(error)"])
            throw (error as? WALError) ?? .diskFull(operation: "export", path: directory)
        }
        guard export.count > 0 else { return }
        database?.driver.orphans = export
        // Once the log is cut, only this flag keeps the database from being replaced without an administrator's consent.
        database?.driver.records.flags.insert(.hasAbandonedWrites)
        context.history.flush()
        logger.critical(
            "the cluster went on without this node; transactions that only its log had are exported",
            metadata: ["path": "\(directory)"])
        context.record("recovery", "\(export.count) transactions that only this log had are in \(directory)")
    }
}
