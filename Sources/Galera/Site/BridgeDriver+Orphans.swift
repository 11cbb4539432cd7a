import APIModel
import ClusterCore
import Foundation
import Logging
import MariaDBClient
import MariaDBWire
import NIOCore
import NIOPosix
import Orphans
import Platform
import Probes
import ReplicatedLog
import Replication

/// Exports the transactions of this cluster that the log lacks, before anything is done about them (I6), and undoes them.
extension BridgeDriver {
    /// An earlier export of the same orphans is used again.
    ///
    /// - Parameter wasSetBack: What the cluster wrote since then has the GTIDs of transactions in the log. So all of its own is written.
    func exportOrphans(from endpoint: SiteEndpoint, wasSetBack: Bool = false) async throws -> OrphanExport {
        if bridge.divergedAt != nil { try await awaitLeaderReport() }
        var common = try await sharedPosition()
        if wasSetBack { common = GTIDPosition(common.gtids.filter { $0.domain != identity?.domain }) }
        let endpoint = site.best(for: need(after: common)) ?? endpoint
        let seen = try await wasSetBack ? look(at: endpoint) : observe(endpoint, inSync: true)
        let held = GTIDState(seen.binlogState.gtids.filter { [domains] in domains.contains($0.domain) })
        var start = Self.exportStart(common, held: seen.binlogState.position)
        // The bridge does not ship other domains, so they hold no orphans. A reload would still discard them.
        let others = GTIDPosition(seen.binlogState.gtids.filter { !wasSetBack && held.position[$0.domain] == nil })
        start.advance(to: others)
        let range = OrphanManifest.Site(
            after: GTIDState(start.gtids.filter { held.position[$0.domain] != nil }), through: held,
            isIncomplete: need(after: common).missing(whenLogsBeginAfter: seen.binlogStart) != nil)
        let obstacle = wasSetBack ? Self.ambiguous : site.memory.isApplierStopped == true ? Self.correction : nil
        // An export gets its name when it is complete.
        let draft = OrphanFolder(directory: "\(settings.orphanDirectory)/.draft-\(UUID().uuidString)")
        do {
            try await read(endpoint, seen, after: start, to: draft)
            if !others.isEmpty {
                let aside = OrphanFolder(directory: draft.directory + "/other-domains")
                try await read(endpoint, seen, after: held.position, to: aside)
                try await threads.runIfActive {
                    try OrphanExport.describe(aside)
                    try aside.seal(shared: GTIDState())
                }
            }
            let (folder, isNew) = try await threads.runIfActive { [parent = settings.orphanDirectory] in
                try OrphanExport.describe(draft)
                let manifest = try draft.seal(
                    shared: GTIDState(), site: wasSetBack ? nil : range, obstacle: obstacle)
                return try Self.publish(draft, manifest, in: parent)
            }
            let summary = try await threads.runIfActive { folder.summary }
            if isNew, summary.transactions != 0 || range.isIncomplete {
                report(folder, isIncomplete: range.isIncomplete)
            }
            let beyond = held.gtids.filter { !common.covers($0) }
            return OrphanExport(
                directory: folder.directory, gtids: beyond.map(\.description).joined(separator: ","),
                count: summary.transactions ?? 0, exportedAt: summary.exportedAt)
        } catch {
            try? FileManager.default.removeItem(atPath: draft.directory)
            throw error
        }
    }

    /// The last entry that a diverged log shares with the leader's; nil when the log has not diverged.
    ///
    /// Raft reports the first contradiction that it meets, which may lie after the forced takeover. The leader knows
    /// where that was.
    package var lastSharedLSN: LSN? {
        (bridge.divergedAt ?? cluster.divergedAt).map {
            min($0, delegate?.leaderReport?.eraStart ?? $0).previous
        }
    }

    /// Call this before a diverged log is cut back. A cluster that was restored or replaced lacks the orphans that the
    /// log still has.
    ///
    /// - Parameter held: what the cluster has, and so its own export.
    package func exportDivergedLog(unlessIn held: GTIDPosition) throws {
        guard let shared = lastSharedLSN.map({ max($0, cluster.log.first.previous) }) else { return }
        var safe = try cluster.log.state(through: shared).position
        safe.advance(to: held)
        if try safe.covers(cluster.log.state(through: cluster.log.last).position) { return }
        try consensus.exportAbandoned(from: shared.next)
    }

    /// Gives up silently: an export without the report is better than none, and ``currentExport()`` completes it.
    package func awaitLeaderReport() async throws {
        let deadline = ContinuousClock.now + .seconds(10)
        while !cluster.isLeader, delegate?.leaderReport == nil, ContinuousClock.now < deadline {
            try await Task.sleep(for: .milliseconds(20))
        }
    }

    /// The transactions through this position are no orphans.
    private func sharedPosition() async throws -> GTIDPosition {
        try await position(through: max(lastSharedLSN ?? cluster.committed, cluster.log.first.previous))
    }

    private nonisolated static let ambiguous =
        "the cluster was restored or replaced, so its GTIDs do not tell which of these transactions the primary has"

    private static let correction =
        "it holds a manual fix, made while the applier was stopped, which could destroy correct rows at the primary. "
        + "Run `wolfscale bridge retry --accept-orphans` to keep the fix at this site only"

    private func report(_ folder: OrphanFolder, isIncomplete: Bool) {
        logger.critical(
            "this cluster holds transactions that the log has not; they are exported",
            metadata: ["path": "\(folder.directory)"])
        guard isIncomplete else { return }
        logger.error("the export in \(folder.directory) lacks transactions whose binary logs were purged")
    }

    /// Writes what the node has logged after `start` to the draft's binlog files.
    func read(
        _ endpoint: SiteEndpoint, _ seen: GaleraObservation, after start: GTIDPosition, to draft: OrphanFolder
    ) async throws {
        func read(from position: GTIDPosition) async throws {
            try await threads.runIfActive {
                try? FileManager.default.removeItem(atPath: draft.directory)
                try DurableFile.makeDirectory(draft.directory)
            }
            var source = settings.login.binlogSource(
                host: endpoint.host, port: endpoint.port, serverID: settings.replicaServerID,
                start: GTIDPosition(position.gtids.compactMap(seen.binlogState.name(of:))),
                fragmentBytesMax: settings.fragmentBytesMax, logger: logger)
            source.gtidStrictMode = false
            _ = try await OrphanReader.read(source, skipping: start, to: draft.directory)
        }
        let oldest = seen.binlogStart ?? GTIDPosition()
        var first = start
        first.advance(to: oldest)
        do { try await read(from: first) } catch let error as BinlogSourceError {
            guard [.positionPurged, .positionUnknown, .positionDiverged].contains(error.code) else { throw error }
            try await read(from: oldest)
        }
    }

    /// Gives the draft its name, or drops it in favour of an export with the same orphans.
    private nonisolated static func publish(
        _ draft: OrphanFolder, _ manifest: OrphanManifest, in parent: String
    ) throws -> (OrphanFolder, isNew: Bool) {
        var superseded: [OrphanFolder] = []
        for other in OrphanFolder.all(in: parent).reversed() {
            guard let new = manifest.site, let known = try? other.manifest(), let old = known.site, !old.hasRejoined,
                known.state != .superseded
            else { continue }
            if known.fingerprint != nil, known.fingerprint == manifest.fingerprint {
                try other.update { $0.site = new }
                try FileManager.default.removeItem(atPath: draft.directory)
                return (other, false)
            }
            if known.state.isPending, !new.isIncomplete, old.after.position.covers(new.after.position),
                new.through.position.covers(old.through.position)
            {
                superseded.append(other)
            }
        }
        let folder = OrphanFolder(directory: OrphanFolder.newDirectory(in: parent))
        try DurableFile.move(draft.directory, to: folder.directory)
        for other in superseded { try other.setState(.superseded) }
        return (folder, true)
    }

    /// After what the log and the node have in common. A binlog can be read only from a GTID that it holds: in a domain in which the
    /// node has not come as far as the log (its applier stands still), that is its own last one, and in one that it does not know, none.
    nonisolated static func exportStart(_ common: GTIDPosition, held: GTIDPosition) -> GTIDPosition {
        GTIDPosition(
            common.gtids.compactMap { gtid in
                held[gtid.domain].map { $0.sequence < gtid.sequence ? $0 : gtid }
            })
    }

    // MARK: Rejoining

    /// The export that has every orphan of the diverged site, and the state through which that holds. Orphans that were
    /// written since the last export are exported first.
    package func currentExport() async throws -> (folder: OrphanFolder, through: GTIDState) {
        try await awaitLeaderReport()
        guard case .diverged = bridge.state, let endpoint = site.chosen else {
            throw ControlError.wrongState("the site is \(bridge.state.name), or none of its nodes is usable")
        }
        let seen = try await observe(endpoint, inSync: true)
        let held = GTIDPosition(seen.binlogState.gtids.filter { [domains] in domains.contains($0.domain) })
        let start = Self.exportStart(try await sharedPosition(), held: held)
        if let folder = orphans.map({ OrphanFolder(directory: $0.directory) }),
            let range = try await threads.runIfActive({ try? folder.manifest().site }), !range.hasRejoined,
            range.through.position.covers(held), start.covers(range.after.position)
        {
            return (folder, range.through)
        }
        let export = try await exportOrphans(from: endpoint)
        orphans = export
        let folder = OrphanFolder(directory: export.directory)
        return (folder, try await threads.runIfActive { try folder.manifest().site?.through ?? GTIDState() })
    }

    /// Reverses the orphans of an export at this site, all of them or none.
    ///
    /// - Parameter digests: limits it to these orphans.
    /// - Returns: why they cannot be undone; nil when they are.
    package func undoOrphans(
        of folder: OrphanFolder, only digests: Set<String>? = nil, isDryRun: Bool
    ) async throws -> String? {
        let (transactions, obstacle) = try await threads.runIfActive { [own = identity?.domain] in
            try Self.load(folder, only: digests, domain: own)
        }
        if let obstacle { return obstacle }
        // After a reload by another command, the rows would be those that the primary has.
        guard case .diverged = bridge.state, let endpoint = site.chosen else {
            throw ControlError.wrongState("the site is \(bridge.state.name), or none of its nodes is usable")
        }
        let runner = SQLRunner(login(to: endpoint), deadline: .seconds(3_600), name: "orphans")
        defer { runner.close() }
        return try await runner.run { session throws(SQLError) in
            try OrphanUndo.undo(transactions, isDryRun: isDryRun, session)
        }
    }

    private nonisolated static func load(
        _ folder: OrphanFolder, only digests: Set<String>?, domain: UInt32?
    ) throws -> ([ByteBuffer], obstacle: String?) {
        if digests == nil, try folder.manifest().site?.isIncomplete == true {
            return ([], "the binary logs with the oldest orphans were purged")
        }
        let reader = try folder.reader()
        var (transactions, size) = ([ByteBuffer](), 0)
        while let events = try reader.next() {
            let transaction = LoggedTransaction(events)
            if transaction.isBookkeeping || digests?.contains(transaction.digest) == false { continue }
            // Accepting its GTID would hide the transaction that the domain's writer logs under the same number.
            if let gtid = transaction.gtid, gtid.domain != domain {
                return ([], "\(gtid) was replicated to this site from elsewhere")
            }
            size += events.readableBytes
            if size > OrphanUndo.bytesMax { return ([], "the orphans exceed \(OrphanUndo.bytesMax >> 20) MB") }
            transactions.append(events)
        }
        return (transactions, nil)
    }
}

extension OrphanExport {
    /// Writes the text files of an export, which are empty when it has no transactions.
    fileprivate static func describe(_ folder: OrphanFolder) throws {
        let binlogs = folder.binlogs
        guard binlogs.isEmpty else { return try describe(binlogs, in: folder.directory) }
        for name in ["orphans.sql", "orphans.replay.sql"] {
            try DurableFile.write("", to: "\(folder.directory)/\(name)", mode: 0o600, replacing: false)
        }
    }
}
