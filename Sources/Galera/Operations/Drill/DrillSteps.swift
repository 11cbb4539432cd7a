import APIModel
import ClusterCore
import Config
import Foundation
import Logging
import MariaDBClient
import MariaDBWire
import Orphans
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication
import Verification

/// Runs the steps of a ``SiteDrill``. Each can be repeated after a failure or a power cut, and records the next one.
@NodeLoop
final class DrillSteps: GaleraSiteComponent {
    private let runner: SiteOperationRunner
    private let channel: BridgeReplicaChannel
    private let exporter: SiteOrphanExporter
    private let snapshots: any DrillSnapshotStore
    private let verification: CrossSiteDataCheck
    private(set) var record: DrillRecord = DrillRecord()

    /// More transactions than a site can commit within the longest time limit.
    private static let reservedGTIDs: UInt64 = 100_000_000_000
    private static let pollInterval: Duration = .milliseconds(100)
    private static let comparisonRetryTime: Duration = .seconds(30)
    /// How long the reports of the primary site may take to show a verification.
    private static let reportDelayMax: Duration = .seconds(3)

    init(
        _ runner: SiteOperationRunner, _ channel: BridgeReplicaChannel, _ exporter: SiteOrphanExporter,
        _ verification: CrossSiteDataCheck, snapshots: any DrillSnapshotStore
    ) {
        self.runner = runner
        self.channel = channel
        self.exporter = exporter
        self.verification = verification
        self.snapshots = snapshots
        do { record = try DrillRecord.load(from: configuration.node.dataDirectory) } catch {
            logger.error(
                """
                cannot read drill.json; if a drill was in progress, this site is reloaded: \(error). Check the disk \
                of node.data_dir, and follow the reload in `wolfscale status`
                """)
        }
    }

    var site: GaleraSite { channel.site }

    var secondsLeft: Int? {
        record.status.state == .comparing ? verification.status.secondsLeft : snapshots.secondsLeft
    }

    /// Returns when the change is on disk.
    func update(_ change: (inout DrillRecord) -> Void) throws {
        var changed: DrillRecord = record
        change(&changed)
        try changed.save(in: configuration.node.dataDirectory)
        record = changed
    }

    /// Like ``update(_:)``, but a step that was cancelled meanwhile changes nothing.
    private func commit(_ change: (inout DrillRecord) -> Void) throws {
        try Task.checkCancellation()
        try update(change)
    }

    func report(_ text: String) {
        logger.notice("\(text)")
        history.record("site.drill", text)
    }

    // MARK: Opening

    func open() async throws {
        let target: SiteDataReloadTarget = try await awaitCluster()
        try await target.fence()
        let last: GTID = try await target.lastWrite()
        let isRepeated: Bool = record.reserved != nil
        if !isRepeated { try await saveSnapshot(of: target, before: last) }
        try await accept(GTID(domain: last.domain, server: last.server, sequence: record.reserved ?? 0))
        // An agent that does not know of the drill, such as a replacement, must not follow with the test data.
        let marking: [BookkeepingWrite] = [.createReloadTable, .setDrillMarker]
        for write in marking { try await target.endpoint.connection.commit(write) }
        try await site.syncToDisk(target.nodes)
        var nodes: [String: DrillRecord.Node] = [:]
        for node in target.nodes { nodes[node.name] = DrillRecord.Node(try await node.observe(inSync: true)) }
        let isAsSaved: Bool = try await target.lastWrite().sequence <= last.sequence + UInt64(marking.count)
        try commit {
            if isAsSaved, !isRepeated { $0.nodes = nodes }
            $0.advance(to: .open, at: clock.date)
        }
        site.reconciler.handle(.drill(isOpen: true))
        report("this site is writable for a drill until \(record.status.expiresAt ?? "")")
    }

    /// - Parameter next: The GTID that the site's next write would get.
    private func saveSnapshot(of target: SiteDataReloadTarget, before next: GTID) async throws {
        let held: GTIDPosition = try await site.observe(target.endpoint, inSync: true).position
        // The reserved GTIDs would hide such a write.
        if let own = held[target.domain], try await !site.position(through: cluster.committed).covers(own) {
            throw AgentError(
                """
                transaction \(own) was written at this site, although only the primary site takes writes. Run \
                `wolfscale repair` here to export it, before you start a drill
                """)
        }
        try await site.syncToDisk(target.nodes)
        try await snapshots.save(from: target.endpoint.address)
        guard try await target.lastWrite() == next else {
            throw AgentError(
                """
                somebody has written at this site while its data was being saved; stop that client, and run \
                `wolfscale drill start` again
                """)
        }
        try commit {
            ($0.held, $0.reserved, $0.nodes) = (GTIDState(held.gtids), next.sequence + Self.reservedGTIDs, [:])
            $0.status.position = held.restricted(to: site.otherDomains).description
        }
    }

    /// After a restart, the nodes take a moment to be probed.
    private func awaitCluster() async throws -> SiteDataReloadTarget {
        try await clock.wait(upTo: .seconds(5)) { site.chosen != nil }
        let target: SiteDataReloadTarget = try await SiteDataReloadTarget.find(channel)
        guard !target.isNew else {
            throw AgentError("this site's cluster has a new UUID; run `wolfscale repair` here")
        }
        return target
    }

    private func accept(_ last: GTID) async throws {
        guard var galera = site.galeraIdentity, !galera.acceptedState.position.covers(last) else { return }
        galera.accepted = GTIDState(galera.acceptedState.gtids + [last]).description
        try await site.register(galera) { _ in }
    }

    // MARK: Discarding

    func discard() async throws {
        if record.reserved != nil {
            // A client's lock would delay the fence, and all that waits behind it.
            if record.nodes != nil { try await disconnectClients() }
            let target: SiteDataReloadTarget = try await awaitCluster()
            // Since an earlier attempt, the site may have been restored from a backup that has the drill's writes.
            let isRepeated: Bool =
                record.status.discarded == nil ? false : try await target.endpoint.connection.hasReloadMarker()
            if record.nodes != nil || isRepeated { try await restore(target) }
            try await rejoin(target)
        }
        try commit { $0.advance(to: .catchingUp, at: clock.date) }
        site.reconciler.handle(.drillEnded)
        report("this site holds no test data any more, and applies the log again")
    }

    private func restore(_ target: SiteDataReloadTarget) async throws {
        try await target.fence()
        // A client may have reconnected, and its open transaction would delay the restore.
        try await disconnectClients()
        try await disownForeignGTIDs(at: target)
        let binlog: TemporaryBinlog? = try await copyBinlog(of: target)
        let (counts, notes) = try await snapshots.restore(into: target.addresses, binlog: binlog)
        try await site.syncToDisk(target.nodes)
        // This throws if a crash may have taken back a part of the restore.
        _ = try await target.lastWrite()
        try commit {
            $0.nodes = nil
            guard $0.status.discarded == nil else { return }
            $0.status.discarded = counts
            $0.status.notes += notes.map { "not restored: \($0)" }
        }
    }

    /// A client can choose its GTIDs. The site would then seem to have transactions of the log, and would skip them.
    private func disownForeignGTIDs(at target: SiteDataReloadTarget) async throws {
        var foreign: [GTID] = []
        for node in target.nodes {
            foreign += try await node.observe(inSync: true).binlogState.restricted(to: site.otherDomains).gtids
                .filter { !record.held.position.covers($0) }
        }
        if foreign.isEmpty { return }
        continuity.disown(foreign)
        try await continuity.save()
    }

    func disconnectClients() async throws {
        try site.requireNone(await site.failures(at: site.usableNodes) { try await $0.connection.disconnectClients() })
    }

    /// Returns nil if the binlog may lack some of the drill's writes.
    private func copyBinlog(of target: SiteDataReloadTarget) async throws -> TemporaryBinlog? {
        let endpoint: MonitoredGaleraNode = target.endpoint
        func giveUp(because reason: String) -> TemporaryBinlog? {
            logger.notice("all tables are compared with the drill's snapshot, because \(reason)")
            return nil
        }
        guard let nodes = record.nodes, let start = nodes[endpoint.name]?.position.position else {
            return giveUp(because: "the position of \(endpoint.name) at the start of the drill is unknown")
        }
        guard Set(nodes.keys) == Set(target.nodes.map(\.name)) else {
            return giveUp(because: "a node has joined or left the site")
        }
        for node in target.nodes {
            let seen: GaleraObservation = try await node.observe(inSync: true)
            guard nodes[node.name]?.hasLoggedAll(seen) == true else {
                return giveUp(
                    because: "\(node.name) has restarted, or has written on its own (GTIDs \(seen.binlogPosition))")
            }
        }
        let binlog: TemporaryBinlog = TemporaryBinlog(in: configuration.node.dataDirectory)
        do { try await endpoint.connection.exportBinlog(after: start, skipping: start, to: binlog) } catch let error
            as BinlogClientError
        {
            return giveUp(because: "its binlog cannot be read: \(error)")
        }
        return binlog
    }

    /// Ends the site's GTIDs where the membership expects that, and makes it a standby again.
    private func rejoin(_ target: SiteDataReloadTarget) async throws {
        guard let reserved = record.reserved else { return }
        if try await target.lastWrite().sequence < reserved {
            try await target.begin(above: reserved - 1 - MarkerTransactionTable.sequenceGap, syncs: false)
        }
        if try await target.endpoint.connection.hasReloadMarker() {
            let last: GTID = try await target.lastWrite()
            try await accept(last)
            try await target.finish(at: record.held.position, domains: site.domains, with: last)
        }
        // This also syncs the removal of the marker.
        try await continuity.becomeStandby(holding: record.held.position)
    }

    // MARK: Afterwards

    func catchUp() async throws {
        try snapshots.remove()
        if record.status.discarded == nil { return try finish(noting: nil) }
        let goal: LSN = cluster.committed
        while !site.state.isRunning || !site.isSource && channel.applied < min(goal, applyDelay.released) {
            if [.diverged, .faulted].contains(site.state.serving) {
                return try fail(
                    "this site is \(site.state.name), and cannot catch up; `wolfscale status` shows what to do")
            }
            try await clock.sleep(for: Self.pollInterval)
        }
        guard record.compares else { return try finish(noting: nil) }
        try commit { $0.advance(to: .comparing, at: clock.date) }
    }

    func compare() async throws {
        // The primary site refuses until a report has told it that this site replicates again.
        let limit: ClusterCore.Instant = clock.now + Self.comparisonRetryTime
        while true {
            if cluster.leadsForOwnSite {
                return try finish(noting: "the sites were not compared, because this one is the primary now")
            }
            if applyDelay.isInForce {
                return try finish(noting: "the sites were not compared, because this one is delayed again")
            }
            do { return try finish(with: await runVerification()) } catch {
                try Task.checkCancellation()
                if clock.now >= limit {
                    return try fail("the sites were not compared (\(error)); run `wolfscale verify`")
                }
            }
            try await clock.sleep(for: .seconds(1))
        }
    }

    private func finish(with result: DataVerificationStatus) throws {
        try commit {
            $0.status.sitesEqual = !result.differs
            $0.status.notes += result.skipped.map { "not compared: \($0)" }
        }
        let advice: String? = Self.advice(after: result, at: identity.nodeID, primary: cluster.leaderMember?.id)
        if let advice { logger.error("the sites differ after the drill; \(advice)") }
        try finish(noting: advice)
    }

    /// The comparison covers all sites, so a difference need not be at the site of the drill. Nil if there is none.
    nonisolated static func advice(after result: DataVerificationStatus, at own: String, primary: String?) -> String? {
        guard result.differs else { return nil }
        let members: Set<String> = Set(result.differences.map(\.node) + (result.definitions ?? []).map(\.node))
        let places: [String] = members.filter { $0 != primary }.sorted().map { $0 == own ? "here" : "at \($0)" }
        let shown: String = "`wolfscale verify` shows the differences"
        if places.isEmpty { return shown + ", which are between the nodes of the primary site" }
        return
            "\(shown). If the primary site's rows are the right ones, `wolfscale repair` \(places.joined(separator: " and ")) removes them"
    }

    func fail(_ reason: String) throws {
        try commit { $0.status.failure = reason }
        try finish(noting: nil)
    }

    /// The primary site's agent compares the sites, and its reports bring the result.
    private func runVerification() async throws -> DataVerificationStatus {
        if let obstacle = runner.policy.sourceObstacle { throw AgentError(obstacle) }
        let previous: String? = verification.status.finishedAt
        try await site.askPrimary(.verifyNow)
        let asked: ClusterCore.Instant = clock.now
        while true {
            try await clock.sleep(for: Self.pollInterval)
            if let obstacle = runner.policy.sourceObstacle { throw AgentError(obstacle) }
            let result: DataVerificationStatus = verification.status
            guard result.table == nil else { continue }
            if result.finishedAt != previous, result.failure == nil { return result }
            if clock.now > asked + Self.reportDelayMax {
                throw AgentError(result.failure ?? "the job was stopped before it was complete")
            }
        }
    }

    private func finish(noting note: String?) throws {
        try snapshots.remove()
        try update {
            $0.status.notes += [note].compactMap(\.self)
            $0.advance(to: .finished, at: clock.date)
        }
        report("the drill is over" + (record.status.sitesEqual == true ? ", and the sites are equal" : ""))
    }
}
