import APIModel
import ClusterCore
import MariaDBClient
import MariaDBWire
import NIOCore
import NIOPosix
import Orphans
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication

/// The steps by which a diverged site rejoins: its orphans are undone or accepted, and its log is truncated.
extension SiteOrphanExporter {
    private static let busyLeaderTimeout = Duration.seconds(10)
    private static let busyLeaderPause = Duration.milliseconds(200)
    private static let logStallMax = Duration.seconds(30)

    /// Reverses the orphans of an export at this site, all of them or none.
    ///
    /// - Parameter digests: limits it to these orphans.
    /// - Returns: why they cannot be undone; nil when they are.
    func undoOrphans(
        of folder: OrphanExportFolder, only digests: Set<String>? = nil, isDryRun: Bool
    ) async throws -> String? {
        let (transactions, obstacle) = try await threads.runIfActive { [own = site.ownDomain] in
            try Self.load(folder, only: digests, domain: own)
        }
        if let obstacle { return obstacle }
        if !transactions.isEmpty { try requireNoChannelToOtherSites() }
        // The site must still be diverged: after a concurrent reload, the undo would change the primary's rows.
        return try await divergedEndpoint().connection.undo(transactions, isDryRun: isDryRun)
    }

    /// A native channel would repeat the undo at the other site. (I22)
    private func requireNoChannelToOtherSites() throws(AdministrationError) {
        guard let own = site.native.topology,
            let channel = site.native.otherTopologies.flatMap({ $0.channels(from: own, by: [.direct, .relayed]) }).first
        else { return }
        throw .refused(
            reason: "\(channel) would repeat this change at the other site. First, \(channel.removalAdvice)")
    }

    private nonisolated static func load(
        _ folder: OrphanExportFolder, only digests: Set<String>?, domain: UInt32?
    ) throws -> ([ByteBuffer], obstacle: String?) {
        if digests == nil, try folder.manifest().site?.isIncomplete == true {
            return ([], "the binary logs with the oldest orphans were purged")
        }
        let reader = try folder.reader()
        var (transactions, size) = ([ByteBuffer](), 0)
        while let events = try reader.next() {
            let transaction = DecodedBinlogTransaction(events)
            if transaction.isBookkeeping || digests?.contains(transaction.digest) == false { continue }
            // Accepting a GTID of another domain would hide the transaction that its owner logs under the same number.
            if let gtid = transaction.gtid, gtid.domain != domain {
                return ([], "\(gtid) was replicated to this site from elsewhere")
            }
            size += events.readableBytes
            if size > OrphanTransactionUndo.bytesMax {
                return ([], "the orphans exceed \(OrphanTransactionUndo.bytesMax >> 20) MB")
            }
            transactions.append(events)
        }
        return (transactions, nil)
    }

    /// Records in the membership that the site's own transactions through `state` are not expected in the log.
    func accept(through state: GTIDState) async throws {
        try truncateDivergedLog(holding: state.position)
        // After truncating its log, this node knows no leader until the next heartbeat.
        try await awaitLeaderReport()
        guard var own = cluster.membership[identity.number], let galera = own.galera, cluster.leaderMember != nil
        else { throw AgentError(Self.noLeader) }
        var accepted = galera.acceptedState
        accepted.advance(to: state.restricted(to: [galera.domain]))
        own.galera?.accepted = accepted.description
        var answer = try await peers.askLeader(.readdress(own)).get()
        // After a forced failover, the leader is busy giving the other members their votes back.
        let limit = clock.now + Self.busyLeaderTimeout
        while case .tryLater = answer, clock.now < limit {
            try await clock.sleep(for: Self.busyLeaderPause)
            answer = try await peers.askLeader(.readdress(own)).get()
        }
        guard case .done = answer else {
            throw AgentError("the primary site has not recorded the rejoin (\(answer)); see `wolfscale status` there")
        }
        // The membership change arrives after everything that the primary site has written since the failover, so the
        // wait continues while the log grows.
        var isRecorded: Bool { cluster.membership[identity.number]?.galera == own.galera }
        while !isRecorded {
            let last = cluster.last
            guard try await clock.wait(upTo: Self.logStallMax, until: { isRecorded || cluster.last != last }) else {
                throw AgentError(
                    """
                    nothing arrives from the primary site; check the link between the two agents with \
                    `wolfscale status`
                    """)
            }
        }
    }

    private static let noLeader =
        "the primary site's agent does not answer; check `wolfscale status`"

    static let noSharedHistory = "the log here no longer has what both sites share"

    /// The last entry that a diverged log shares with the cluster's, and the membership there.
    var lastSharedEntry: (position: RaftLogPosition, membership: MembershipRecord)? {
        guard let lsn = lastSharedLSN, let term = cluster.term(at: lsn),
            let known = cluster.membershipRecords.last(where: { $0.position.lsn <= lsn })
        else { return nil }
        return (RaftLogPosition(lsn: lsn, term: term), known)
    }

    /// After another site's forced takeover, exports the tail that only this log has, and cuts the log back to the
    /// last shared entry.
    private func truncateDivergedLog(holding held: GTIDPosition) throws {
        guard cluster.divergedAt != nil else { return }
        guard leaderReport != nil else { throw AgentError(Self.noLeader) }
        guard let (position, membership) = lastSharedEntry else {
            throw AdministrationError.refused(reason: "\(Self.noSharedHistory): run `wolfscale bridge resync`")
        }
        try exportDivergedLog(unlessIn: held)
        try consensus.rewindLog(to: position, membership)
        site.reconciler.handle(.logRejoined)
        history.record("member", "the log continues after entry \(position.lsn), the last that both sites share")
    }
}
