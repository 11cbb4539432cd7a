/// Chained replication to standby sites: the leader sends the log to one member per site, the *feeder*, which forwards
/// it.
///
/// A feeder forwards only committed entries that match the current leader's log. The leader could have sent each of
/// these appends, so elections are unaffected. Heartbeats still come from the leader. A member whose feeder is silent
/// reports that, and the leader replicates to it directly.
extension Raft {
    /// The member at this site that forwards the log to this node; nil if the leader sends it directly.
    public var feeder: NodeNumber? { follower.standby.isFed ? follower.standby.feeder : nil }

    mutating func receive(
        _ message: LogForwardingControlMessage, from peer: NodeNumber, _ now: Instant, _ effects: inout RaftEffects
    ) {
        guard message.term == term else { return }
        switch message.content {
        case .order(let feeder, let commit):
            guard leader == peer else { return }
            noteLeaderCommit(commit, now)
            fetch(from: feeder == node ? nil : feeder, now, &effects)
            send(.answer(isFed: follower.standby.isFed), to: peer, &effects)
        case .answer(let isFed):
            guard let index = index(of: peer) else { return }
            leadership?.peers[index].standby.answeredAt = now
            setFed(isFed && peers[index].standby.site != nil, index, &effects)
        case .fetch(let after, let restarts):
            guard role == .follower, leader != nil, divergedAt == nil, after >= log.base.lsn else { return }
            let sent = follower.standby.neighbours.first { $0.peer == peer }?.sent ?? after
            follower.standby.neighbours.removeAll { $0.peer == peer }
            follower.standby.neighbours.append(
                .init(peer: peer, sent: restarts ? after : max(sent, after), askedAt: now))
            effects.pump.append(peer)
        }
    }

    private func send(_ content: LogForwardingControlMessage.Content, to peer: NodeNumber, _ effects: inout RaftEffects)
    {
        effects.send(.standby(LogForwardingControlMessage(term: term, content)), to: peer)
    }

    // MARK: The leader

    /// Chooses the member that forwards the log at each standby site, and announces it. Runs with each heartbeat.
    mutating func assignFeeders(_ now: Instant, _ effects: inout RaftEffects) {
        let sites = membership.standbySites
        for (index, peer) in peers.enumerated() {
            var standby = peer.standby
            standby.site = membership[peer.peer].flatMap {
                $0.role == .learner && sites.contains($0.site) ? $0.site : nil
            }
            if standby.site == nil
                || peer.confirmed.nanoseconds(since: standby.answeredAt ?? now) > timing.feederSilence
            {
                standby.answeredAt = nil
            }
            if !standby.isFeeder || peer.match >= committed || peer.match != standby.moved.to
                || !isResponsive(peer, now)
            {
                standby.moved = (peer.match, now)
            }
            leadership?.peers[index].standby = standby
            if standby.answeredAt == nil { setFed(false, index, &effects) }
        }
        for site in sites {
            let there = peers.indices.filter { peers[$0].standby.site == site }
            let feeder = chooseFeeder(among: there.map { peers[$0] }, now)
            for index in there {
                let peer = peers[index].peer
                leadership?.peers[index].standby.isFeeder = peer == feeder
                send(.order(feeder: feeder, commit: committed), to: peer, &effects)
            }
        }
    }

    /// Picks the member that forwards the log at a site. The current one is kept while it makes progress or the whole
    /// site is unreachable.
    private func chooseFeeder(among site: [PeerProgress], _ now: Instant) -> NodeNumber? {
        let present = site.first(where: \.standby.isFeeder)?.peer
        let able = site.filter {
            isResponsive($0, now) && $0.state != .needsProvision
                && now.nanoseconds(since: $0.standby.moved.at) < timing.feederStall
        }
        if able.contains(where: { $0.peer == present }) { return present }
        return able.filter { $0.state == .replicate }.max { $0.match < $1.match }?.peer ?? present
    }

    private func isResponsive(_ peer: PeerProgress, _ now: Instant) -> Bool {
        peer.standby.answeredAt.map { now.nanoseconds(since: $0) < timing.feederSilence } ?? false
    }

    private mutating func setFed(_ isFed: Bool, _ index: Int, _ effects: inout RaftEffects) {
        if peers[index].standby.isFed, !isFed { effects.pump.append(peers[index].peer) }
        leadership?.peers[index].standby.isFed = isFed
    }

    // MARK: The feeder

    func nextAppend(toNeighbour peer: NodeNumber) -> AppendEntriesPlan? {
        guard divergedAt == nil, let neighbour = follower.standby.neighbours.first(where: { $0.peer == peer }) else {
            return nil
        }
        let limit = min(committed, follower.matched)
        let prev = min(neighbour.sent, limit)
        guard prev < limit || neighbour.awaitsAnswer, let prevTerm = log.term(at: prev) else { return nil }
        return AppendEntriesPlan(
            term: term, prev: RaftLogPosition(lsn: prev, term: prevTerm), commit: follower.leaderCommit,
            mayCarryEntries: prev < limit, forwardsThrough: limit)
    }

    mutating func sent(_ request: AppendEntriesPlan, toNeighbour peer: NodeNumber, through: LSN) -> Bool {
        guard request.term == term, let index = follower.standby.neighbours.firstIndex(where: { $0.peer == peer })
        else { return false }
        let sent = follower.standby.neighbours[index].sent
        guard request.prev.lsn <= sent else { return false }
        follower.standby.neighbours[index].sent = max(sent, through)
        follower.standby.neighbours[index].awaitsAnswer = false
        return true
    }

    // MARK: Members that replicate from a feeder

    private mutating func fetch(from feeder: NodeNumber?, _ now: Instant, _ effects: inout RaftEffects) {
        // After a forced recovery, only the leader can find where the logs diverge.
        let knowsMatchPoint = follower.matched > .zero || log.lastTerm.era == term.era
        let feeder = knowsMatchPoint && divergedAt == nil ? feeder : nil
        if follower.standby.feeder != feeder {
            (follower.standby.feeder, follower.standby.heardAt, follower.standby.hasGap) = (feeder, now, true)
        }
        follower.standby.isFed =
            feeder != nil && now.nanoseconds(since: follower.standby.heardAt) < timing.feederSilence
        guard let feeder else { return }
        send(.fetch(after: follower.matched, restarts: follower.standby.hasGap), to: feeder, &effects)
        follower.standby.hasGap = false
    }

    /// Whether a forwarded append comes from this node's feeder and leaves no gap in the log.
    mutating func accept(passedOn append: AppendEntries, from peer: NodeNumber, _ now: Instant) -> Bool {
        guard append.term == term, follower.standby.feeder == peer else { return false }
        guard append.prev.lsn <= follower.matched else {
            follower.standby.hasGap = true
            return false
        }
        follower.standby.heardAt = now
        return true
    }

    /// Times out forwarding within the site. The leader stops assigning feeders once the site is to become primary.
    mutating func forgetSilentNeighbours(_ now: Instant) {
        let silence = timing.feederSilence
        follower.standby.neighbours.removeAll { now.nanoseconds(since: $0.askedAt) > silence }
        if now.nanoseconds(since: follower.standby.heardAt) > silence { follower.standby.isFed = false }
    }
}

/// Coordinates log forwarding within a standby site. Older releases do not support these messages.
public struct LogForwardingControlMessage: Sendable, Hashable {
    public enum Content: Sendable, Hashable {
        /// From the leader: which member forwards the log at the site, and the commit index.
        case order(feeder: NodeNumber?, commit: LSN)
        /// To the leader: whether the sender receives the log from its site's feeder.
        case answer(isFed: Bool)
        /// To the feeder: requests the entries after `after`. `restarts` means that those already sent were lost.
        case fetch(after: LSN, restarts: Bool)
    }

    public var term: Term
    public var content: Content

    public init(term: Term, _ content: Content) {
        self.term = term
        self.content = content
    }
}

/// The leader's record of log forwarding for one member of a standby site.
struct LogForwardingProgress: Sendable {
    /// The member's standby site; nil if it is not in one.
    var site: String?
    var answeredAt: Instant?
    var isFeeder = false
    /// Whether the member receives entries from its site's feeder instead of the leader.
    var isFed = false
    /// The feeder's match index, and when it last advanced or was up to date. Detects a stalled feeder.
    var moved = (to: LSN.zero, at: Instant.zero)
}

/// A standby member's state for forwarding the log within its site. Reset in each term.
struct LogForwardingState: Sendable {
    struct DownstreamPeer: Sendable {
        let peer: NodeNumber
        var sent: LSN
        let askedAt: Instant
        /// Whether a fetch is unanswered. Each gets an append, even an empty one, as a keepalive.
        var awaitsAnswer = true
    }

    /// The members to which this node forwards the log.
    var neighbours: [DownstreamPeer] = []
    var feeder: NodeNumber?
    var heardAt = Instant.zero
    var isFed = false
    var hasGap = false
}
