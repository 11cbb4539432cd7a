/// A site that stands by gets the log once: the leader sends it to one member there, the *feeder*, which passes it on.
///
/// A feeder passes on only committed entries that it has in common with the leader of the term. So each of its appends is one that
/// the leader could have sent, and nothing about elections changes. Heartbeats still come from the leader. A member whose feeder
/// is silent says so, and gets the log from the leader again.
extension Raft {
    /// The neighbour from which this node gets the log; nil when it comes from the leader.
    public var feeder: NodeNumber? { follower.standby.isFed ? follower.standby.feeder : nil }

    mutating func receive(
        _ message: StandbyMessage, from peer: NodeNumber, _ now: Instant, _ effects: inout RaftEffects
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

    private func send(_ content: StandbyMessage.Content, to peer: NodeNumber, _ effects: inout RaftEffects) {
        effects.send(.standby(StandbyMessage(term: term, content)), to: peer)
    }

    // MARK: The leader

    /// With each heartbeat.
    mutating func nameFeeders(_ now: Instant, _ effects: inout RaftEffects) {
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
            if !standby.isFeeder || peer.match >= committed || peer.match != standby.moved.to || !isHeard(peer, now) {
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

    /// A feeder stays as long as it works, and also while the whole site is out of reach.
    private func chooseFeeder(among site: [PeerProgress], _ now: Instant) -> NodeNumber? {
        let present = site.first(where: \.standby.isFeeder)?.peer
        let able = site.filter {
            isHeard($0, now) && $0.state != .needsProvision
                && now.nanoseconds(since: $0.standby.moved.at) < timing.feederStall
        }
        if able.contains(where: { $0.peer == present }) { return present }
        return able.filter { $0.state == .replicate }.max { $0.match < $1.match }?.peer ?? present
    }

    private func isHeard(_ peer: PeerProgress, _ now: Instant) -> Bool {
        peer.standby.answeredAt.map { now.nanoseconds(since: $0) < timing.feederSilence } ?? false
    }

    private mutating func setFed(_ isFed: Bool, _ index: Int, _ effects: inout RaftEffects) {
        if peers[index].standby.isFed, !isFed { effects.pump.append(peers[index].peer) }
        leadership?.peers[index].standby.isFed = isFed
    }

    // MARK: The feeder

    func nextAppend(toNeighbour peer: NodeNumber) -> AppendRequest? {
        guard divergedAt == nil, let neighbour = follower.standby.neighbours.first(where: { $0.peer == peer }) else {
            return nil
        }
        let limit = min(committed, follower.matched)
        let prev = min(neighbour.sent, limit)
        guard prev < limit || neighbour.awaitsAnswer, let prevTerm = log.term(at: prev) else { return nil }
        return AppendRequest(
            term: term, prev: LogPosition(lsn: prev, term: prevTerm), commit: follower.leaderCommit,
            mayCarryEntries: prev < limit, passesOnThrough: limit)
    }

    mutating func sent(_ request: AppendRequest, toNeighbour peer: NodeNumber, through: LSN) -> Bool {
        guard request.term == term, let index = follower.standby.neighbours.firstIndex(where: { $0.peer == peer })
        else { return false }
        let sent = follower.standby.neighbours[index].sent
        guard request.prev.lsn <= sent else { return false }
        follower.standby.neighbours[index].sent = max(sent, through)
        follower.standby.neighbours[index].awaitsAnswer = false
        return true
    }

    // MARK: Its neighbours

    private mutating func fetch(from feeder: NodeNumber?, _ now: Instant, _ effects: inout RaftEffects) {
        // After a recovery, only the leader can find out where the logs part.
        let knowsItsPlace = follower.matched > .zero || log.lastTerm.era == term.era
        let feeder = knowsItsPlace && divergedAt == nil ? feeder : nil
        if follower.standby.feeder != feeder {
            (follower.standby.feeder, follower.standby.heardAt, follower.standby.hasGap) = (feeder, now, true)
        }
        follower.standby.isFed =
            feeder != nil && now.nanoseconds(since: follower.standby.heardAt) < timing.feederSilence
        guard let feeder else { return }
        send(.fetch(after: follower.matched, restarts: follower.standby.hasGap), to: feeder, &effects)
        follower.standby.hasGap = false
    }

    /// Whether an append that a neighbour has passed on continues this log.
    mutating func accept(passedOn append: AppendEntries, from peer: NodeNumber, _ now: Instant) -> Bool {
        guard append.term == term, follower.standby.feeder == peer else { return false }
        guard append.prev.lsn <= follower.matched else {
            follower.standby.hasGap = true
            return false
        }
        follower.standby.heardAt = now
        return true
    }

    /// The leader gives no more orders when this site is to be the primary one.
    mutating func forgetSilentNeighbours(_ now: Instant) {
        let silence = timing.feederSilence
        follower.standby.neighbours.removeAll { now.nanoseconds(since: $0.askedAt) > silence }
        if now.nanoseconds(since: follower.standby.heardAt) > silence { follower.standby.isFed = false }
    }
}

/// How the log gets to the members of a site that stands by. Releases before do not know these messages.
public struct StandbyMessage: Sendable, Hashable {
    public enum Content: Sendable, Hashable {
        /// From the leader: who feeds the site, and how much is committed.
        case order(feeder: NodeNumber?, commit: LSN)
        /// To the leader.
        case answer(isFed: Bool)
        /// To the feeder. `restarts`: what was sent beyond `after` is lost.
        case fetch(after: LSN, restarts: Bool)
    }

    public var term: Term
    public var content: Content

    public init(term: Term, _ content: Content) {
        self.term = term
        self.content = content
    }
}

/// What a leader knows of a member that stands by.
struct StandbyProgress: Sendable {
    /// Nil when it does not stand by.
    var site: String?
    var answeredAt: Instant?
    var isFeeder = false
    /// By a neighbour, so it gets no entries from the leader.
    var isFed = false
    /// When a feeder last stored something, or had no reason to.
    var moved = (to: LSN.zero, at: Instant.zero)
}

/// What a member that stands by knows of its neighbours, for one term.
struct StandbyState: Sendable {
    struct Neighbour: Sendable {
        let peer: NodeNumber
        var sent: LSN
        let askedAt: Instant
        /// Each fetch is answered, as a sign of life.
        var awaitsAnswer = true
    }

    /// Those that this node feeds.
    var neighbours: [Neighbour] = []
    var feeder: NodeNumber?
    var heardAt = Instant.zero
    var isFed = false
    var hasGap = false
}
