import ClusterCore
import Foundation
import Logging
import MariaDBClient
import MariaDBWire
import NIOPosix
import Platform
import Probes
import ReplicatedLog
import Replication

/// The orders that look before they act.
extension BridgeDriver {
    package func observe(_ endpoint: SiteEndpoint, inSync: Bool) async throws -> GaleraObservation {
        let seen = try await endpoint.control.run(deadline: .seconds(8)) { session throws(SQLError) in
            let name = GaleraSite.channelName
            return inSync
                ? try GaleraProbe.observeInSync(session, channel: name)
                : try GaleraProbe.observe(session, channel: name)
        }
        let assessment = EndpointAssessment(seen, expected: identity)
        if assessment.verdict == .nonPrimary || assessment.verdict == .mismatched {
            throw ControlError.wrongState("\(endpoint.name): \(assessment.reason)")
        }
        return seen
    }

    /// The log's position at `lsn`, with what the clusters held before the bridge began.
    package func position(through lsn: LSN) async throws -> GTIDPosition {
        let log = cluster.log
        var position = cluster.membership.galeraKnown.position
        position.advance(to: try await threads.runIfActive { try log.state(through: lsn).position })
        return position
    }

    /// Where a channel starts for a site that holds `held`. It skips what another site keeps for itself, but never a
    /// transaction of the log.
    func channelStart(after held: GTIDPosition) async throws -> GTIDPosition {
        let known = cluster.membership.galeraKnown.position
        let logged = try await threads.runIfActive { [log = cluster.log, last = cluster.last] in
            try log.state(through: last).position
        }
        var start = held
        start.advance(to: GTIDPosition(known.gtids.filter { logged[$0.domain].map(held.covers) ?? true }))
        return start
    }

    /// Of all members' clusters.
    var domains: Set<UInt32> { Set(cluster.membership.members.compactMap(\.galera?.domain)) }

    private func restricted(_ position: GTIDPosition, to domains: Set<UInt32>) -> GTIDPosition {
        GTIDPosition(position.gtids.filter { domains.contains($0.domain) })
    }

    /// Notes what the site holds; a node that holds less afterwards is not the place to go on from.
    func remember(_ seen: GaleraObservation) { known.advance(to: restricted(seen.position, to: domains)) }

    // MARK: Comparing

    func compare(_ endpoint: SiteEndpoint, through lsn: LSN) async throws -> SiteComparison {
        guard let identity else {
            throw ControlError.wrongState("this member's Galera cluster is not in the membership")
        }
        let seen = try await observe(endpoint, inSync: true)
        if try await ReloadMark.isUnfinished(at: endpoint) {
            return .needsCopy(reason: ReloadMark.unfinished)
        }
        remember(seen)
        let membership = cluster.membership
        let (baseline, known) = (membership.galeraBaseline.position, membership.galeraKnown.position)
        let committed = cluster.committed
        if sentAtMost.isEmpty { sentAtMost = try await position(through: committed) }
        let (log, domains) = (cluster.log, domains)
        let isLastingSource = lease.isRecorded || Self.isLastingSource(settings.number, membership, cluster.term)
        let wanted = try await position(through: lsn == .zero ? committed : lsn)
        let from = try await channelStart(after: seen.position)
        return try await threads.runIfActive {
            let logged = try log.state(through: committed).position
            if let reason = Self.lack(seen.position, baseline, logged, own: identity.domain) {
                return .needsCopy(reason: reason)
            }
            var orphans = Set<GTID>()
            for gtid in seen.binlogState.gtids + seen.slavePosition.gtids
            where domains.contains(gtid.domain) && !known.covers(gtid) {
                if let at = try log.locate(gtid) {
                    if at > committed {
                        throw ControlError.wrongState("\(gtid) is in the log, not known to be committed")
                    }
                } else if try !log.contains(gtid), !logged.covers(gtid) {
                    orphans.insert(gtid)
                }
            }
            // What this site wrote as the last source is still to be captured.
            if lsn > .zero,
                try isLastingSource || Self.lastDomain(logged, log).map({ $0 == identity.domain }) ?? true
            {
                orphans = orphans.filter { $0.domain != identity.domain }
            }
            if !orphans.isEmpty { return .orphans(orphans.sorted { $0.sequence < $1.sequence }) }
            do { _ = try log.start(for: from) } catch let error as WALError {
                guard case .positionPurged = error else { throw error }
                return .needsCopy(reason: "\(error)")
            }
            // Orphans that another site keeps for itself are no part of what is wanted here.
            return .contained(complete: seen.position.covers(Self.required(wanted, logged, baseline)))
        }
    }

    /// Whether clients have written here since the last switchover, perhaps without a trace in the log yet: then only this site votes.
    ///
    /// A site that was made the cluster by force also votes alone. It may hold orphans of an earlier time, so that does not count.
    nonisolated static func isLastingSource(_ number: NodeNumber, _ membership: Membership, _ term: Term) -> Bool {
        term.era == 0 && membership.voters.map(\.number) == [number]
    }

    /// `wanted` without what only another cluster has.
    private nonisolated static func required(
        _ wanted: GTIDPosition, _ logged: GTIDPosition, _ baseline: GTIDPosition
    ) -> GTIDPosition {
        GTIDPosition(
            wanted.gtids.compactMap { gtid in
                if logged.covers(gtid) || baseline.covers(gtid) { return gtid }
                return [logged[gtid.domain], baseline[gtid.domain]].compactMap { $0 }.max { $0.sequence < $1.sequence }
            })
    }

    /// What no log can give this cluster; nil when it lacks nothing of the kind.
    private nonisolated static func lack(
        _ held: GTIDPosition, _ baseline: GTIDPosition, _ logged: GTIDPosition, own: UInt32
    ) -> String? {
        for gtid in baseline.gtids where !held.covers(gtid) {
            return
                "this site lacks data that the other one had before the bridge began (through \(gtid)). If it is empty, the agent "
                + "loads it now. If not, run `wolfscale bridge reload` here: it replaces all databases of this site"
        }
        if let gtid = logged[own], !held.covers(gtid) {
            return
                "this cluster lacks transactions that it wrote itself (through \(gtid)): it was restored from an older backup, or "
                + "lost its last commits in a crash of all its hosts. It takes no writes; what it took since then is in its binlogs "
                + "alone. Let another site lead (`wolfscale switchover --to NODE`), then run `wolfscale bridge reload` here"
        }
        return nil
    }

    /// The domain of the last transaction in the log; nil when there is none.
    private nonisolated static func lastDomain(_ logged: GTIDPosition, _ log: Log) throws -> UInt32? {
        var last: (lsn: LSN, domain: UInt32)?
        for gtid in logged.gtids {
            guard let lsn = try log.locate(gtid) else { continue }
            if last.map({ lsn > $0.lsn }) ?? true { last = (lsn, gtid.domain) }
        }
        return last?.domain
    }

    // MARK: The channel

    /// Proves of every node that no channel of ours applies anything there any more. (B1) One of three will do: the node says so
    /// itself; it is outside the primary component; all that was ever sent to a channel is applied in the cluster.
    func clearChannels() async throws {
        grant.revoke()
        let before = holder
        let unproved = await site.failures(at: site.endpoints) { endpoint in
            let limit: Duration = await endpoint.isReachable ? .seconds(8) : .milliseconds(300)
            try await ChannelControl.remove(at: endpoint, deadline: limit)
        }
        if !unproved.isEmpty {
            guard let reference = site.chosen else {
                throw ControlError.wrongState("no node can say who is in the cluster")
            }
            let seen = try await observe(reference, inSync: true)
            remember(seen)
            var sent = sentAtMost
            sent.advance(to: relay.sentPosition)
            let isAllApplied = seen.position.covers(sent)
            for (endpoint, failure) in unproved {
                if isAllApplied || (seen.members.map { site.isOutside(endpoint, $0) } ?? false) { continue }
                throw ControlError.wrongState(
                    "\(endpoint.name) may still have the channel, is in the cluster and can't be asked: \(failure)")
            }
        }
        holder = nil
        if let before { logger.info("the channel is off", metadata: ["endpoint": "\(site[before].name)"]) }
    }

    func startChannel(_ endpoint: SiteEndpoint) async throws {
        // Again, for what was written since by a node that came back writable. (B4)
        guard case .contained = try await compare(endpoint, through: .zero) else {
            throw ControlError.wrongState("the site's history has changed since it was compared with the log")
        }
        let seen = try await observe(endpoint, inSync: true)
        let expected = known
        remember(seen)
        guard seen.position.covers(expected) else {
            throw ControlError.wrongState(
                "\(endpoint.name) holds \(seen.position), and the cluster has been seen at \(expected), so the channel stays off. "
                    + "If the whole cluster was restored from an older backup: `wolfscale bridge retry`")
        }
        let start = try await channelStart(after: restricted(seen.position, to: domains))
        let log = cluster.log
        let committed = cluster.committed
        let writers = try await threads.runIfActive {
            _ = try log.start(for: start)
            return try log.state(through: committed)
        }
        // A replica skips what carries its own server_id, and says that it has it.
        if let same = writers.gtids.first(where: { $0.server == seen.serverID && $0.domain != identity?.domain }) {
            throw ControlError.wrongState(
                "\(endpoint.name) has server_id \(seen.serverID), and so has a server of the other site (\(same)). Its writes would be "
                    + "skipped here. Choose a number that the other site does not use: run SET GLOBAL server_id = … on every node "
                    + "of this site, and put it into their option files"
            )
        }
        (holder, channelStartedAt) = (endpoint.id, nil)
        relay.batcher = makeBatcher(for: seen)
        try await ChannelControl.start(at: endpoint, from: start, slavePosition: seen.slavePosition, grant.grant())
        channelStartedAt = clock.now
        site.memory.isApplierStopped = nil
    }

    func awaitApplied(at endpoint: SiteEndpoint, through lsn: LSN) async throws {
        let log = cluster.log
        var target = cluster.membership.galeraBaseline.position
        target.advance(to: try await threads.runIfActive { try log.state(through: lsn).position })
        while !Task.isCancelled {
            let seen = try await observe(endpoint, inSync: false)
            remember(seen)
            if seen.position.covers(target) { return }
            try await Task.sleep(for: .milliseconds(20))
        }
    }

    // MARK: The source

    /// - Returns: nil when the capture runs; otherwise what has become of the cluster's history, which was set back.
    func startCapture(_ endpoint: SiteEndpoint) async throws -> SiteComparison? {
        guard let identity else {
            throw ControlError.wrongState("this member's Galera cluster is not in the membership")
        }
        capture.detach()
        let logged = try await position(through: cluster.last)
        captureStart = logged
        // Where another node has what this one lacks, that one is chosen, and this order superseded.
        site.choose()
        try Task.checkCancellation()
        var seen = try await observe(endpoint, inSync: false)
        if !seen.position.covers(logged) {
            // A node may be late; in sync it speaks for its cluster.
            seen = try await observe(endpoint, inSync: true)
            if let reason = Self.lack(seen.position, GTIDPosition(), logged, own: identity.domain) {
                return .needsCopy(reason: reason)
            }
            let baseline = cluster.membership.galeraBaseline.position
            let inLog = try await threads.runIfActive { [log = cluster.log, last = cluster.last] in
                try log.state(through: last).position
            }
            if !seen.position.covers(Self.required(logged, inLog, baseline)) { return .contained(complete: false) }
        }
        if let missing = need(after: logged).missing(whenLogsBeginAfter: seen.binlogStart) {
            throw ControlError.wrongState("\(endpoint.name): \(missing). \(Self.missingBinlogsAdvice)")
        }
        // Only the own domain is shipped, so the others are read from the present on. The log's position in them may be one
        // that this node never had: it includes the orphans that another site keeps.
        var start = GTIDPosition(seen.binlogState.position.gtids.filter { $0.domain != identity.domain })
        if let own = logged[identity.domain].flatMap(seen.binlogState.name) { start.advance(to: own) }
        try await continueCount(at: endpoint, seen, after: logged)
        try await capture.attach(
            settings.login.binlogSource(
                host: endpoint.host, port: endpoint.port, serverID: settings.replicaServerID, start: start,
                fragmentBytesMax: settings.fragmentBytesMax, logger: logger),
            logged: logged, domains: BridgeCapture.Domains(own: identity.domain, foreign: otherDomains))
        site.memory.isApplierStopped = nil
        return nil
    }

    private static let missingBinlogsAdvice =
        "If another node of this site is down, start it: it may still have them. If none has, run `wolfscale bridge reload` at the other "
        + "site"

    /// For a reader that goes on after `position`.
    package func need(after position: GTIDPosition) -> BinlogNeed {
        BinlogNeed(after: position, domains: domains.union(position.gtids.map(\.domain)))
    }

    /// Waits until the log has committed all that any node of the closed cluster has written.
    func settle() async throws {
        guard let identity else {
            throw ControlError.wrongState("this member's Galera cluster is not in the membership")
        }
        let deadline = ContinuousClock.now + .seconds(15)
        var reached = GTIDPosition()
        var fenced: Set<String> = []
        var members: [GaleraMember] = []
        for endpoint in site.endpoints where endpoint.isReachable && !site.isOutside(endpoint) {
            let seen = try await observe(endpoint, inSync: true)
            guard seen.isReadOnly else { throw ControlError.wrongState("\(endpoint.name) takes writes again") }
            reached.advance(to: restricted(seen.binlogPosition, to: [identity.domain]))
            fenced.insert(seen.nodeID)
            members += seen.members ?? []
        }
        if let member = members.first(where: { !$0.isArbitrator && !fenced.contains($0.id) }) {
            throw ControlError.wrongState("the Galera node \(member.name) is in the cluster, and was not fenced")
        }
        while !(capture.captured.covers(reached) && capture.isSettled) {
            guard capture.isAttached else { throw ControlError.wrongState("the capture has ended") }
            guard ContinuousClock.now < deadline else {
                throw ControlError.wrongState(
                    "not all that was written is committed within 15 s: written \(reached), captured \(capture.captured)"
                )
            }
            try await Task.sleep(for: .milliseconds(5))
        }
    }
}
