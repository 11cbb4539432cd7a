/// Decides when a site of a bridge with automatic failover may be writable. A pure value over ``Raft``. (B7)
///
/// The Galera nodes enforce the lease: each makes itself read-only at the expiry that its agent last gave it.
///
/// - A site becomes writable only after its ``SiteLeaseRecord`` is committed, so every later leader knows of it.
/// - The lease runs from the last heartbeat that a majority answered. Every later leader is elected after that moment.
/// - A new leader waits out the recorded lease from its own election, and then replaces the record.
public struct SiteWriteLease: Sendable {
    public enum Status: Sendable, Hashable {
        /// No other site can take over automatically, so the nodes need no lease.
        case notRequired
        /// Another site holds the lease, and may be writable until it expires.
        case heldBy(NodeNumber, until: Instant)
        /// This agent does not lead, or its lease is uncommitted or expired.
        case missing
        /// This site holds the lease, and its nodes may be writable until it expires.
        case held(until: Instant)
    }

    /// The shortest lease. A shorter one would expire whenever an agent stalls briefly.
    public static let durationMin = Duration.seconds(4)
    /// How long a site stays the primary while its agent restarts.
    public static let restartGrace = Duration.seconds(30)
    /// How long a Galera node may need to stop its writes after the lease has expired.
    public static let fencingTime = Duration.seconds(2)

    public let duration: Duration
    private var election: (term: Term, at: Instant)?
    /// When this agent first saw each member's restart announcement.
    private var restarts: [NodeNumber: (term: Term, at: Instant)] = [:]
    /// When this agent proposed its own restart announcement, which is before any other member can have seen it.
    private var announcement: (term: Term, at: Instant)?

    public init(electionTimeout: Duration) { duration = max(electionTimeout, Self.durationMin) }

    /// Records when elections and restart announcements are first seen. Call it regularly; a late call only makes this
    /// agent wait longer.
    public mutating func observe(_ raft: some ReadOnlyRaftState, now: Instant) {
        if let term = raft.leadingTerm, election?.term != term { election = (term, now) }
        for member in raft.membership.members {
            guard let term = member.lease?.restartTerm, restarts[member.number]?.term != term else { continue }
            restarts[member.number] = (term, now)
        }
    }

    public func status(_ raft: some ReadOnlyRaftState, now: Instant) -> Status {
        guard let election, election.term == raft.leadingTerm, raft.noOpCommitted else {
            return Self.isRequired(raft) ? .missing : .notRequired
        }
        let memberships = raft.membershipRecords.map(\.membership)
        for member in memberships.flatMap(\.members) where member.number != raft.node {
            guard let until = fencedAt(member, elected: election.at), now < until else { continue }
            return .heldBy(member.number, until: until)
        }
        guard Self.isRequired(raft) else { return .notRequired }
        let records = memberships.compactMap { $0[raft.node]?.lease }
        guard records.count == memberships.count, let contact = raft.quorumContact else { return .missing }
        var expiry = min(contact, now) + records.map(\.duration).reduce(duration, min)
        if let announcement, records.allSatisfy({ $0.restartTerm == announcement.term }) {
            expiry = max(expiry, announcement.at + Self.restartGrace)
        }
        return now < expiry ? .held(until: expiry) : .missing
    }

    /// Whether a majority could elect another site. A witness that is still catching up counts.
    public static func isRequired(_ raft: some ReadOnlyRaftState) -> Bool {
        raft.membershipRecords.contains { record in
            record.membership.voters.count > 2
                || record.membership.members.contains { ($0.promoteTo ?? $0.role) == .witness }
        }
    }

    /// Whether this agent should leave the leadership to a site whose agent is restarting.
    public func awaitsRestart(_ raft: some ReadOnlyRaftState, now: Instant) -> Bool {
        raft.membership.members.contains { member in
            member.number != raft.node && restartEnd(member).map { now < $0 } == true
        }
    }

    // MARK: Changing the lease record

    /// Returns the membership to propose in order to acquire the lease; nil if no proposal is due.
    ///
    /// - Parameter mayShorten: Whether no node still has an expiry from an earlier run of this agent.
    public func claim(_ raft: some ReadOnlyRaftState, now: Instant, mayShorten: Bool) -> Membership? {
        guard let election, election.term == raft.leadingTerm, raft.noOpCommitted, announcement == nil else {
            return nil
        }
        if case .heldBy = status(raft, now: now) { return nil }
        guard mayShorten || raft.membership[raft.node]?.lease == nil else { return nil }
        return Self.recording(Self.isRequired(raft) ? record() : nil, in: raft)
    }

    /// The membership that releases the lease, sparing the next site a wait. Propose it only with all nodes read-only.
    public func release(_ raft: some ReadOnlyRaftState) -> Membership? {
        guard var own = raft.membership[raft.node], own.lease != nil else { return nil }
        own.lease = nil
        return raft.membership.setting(own)
    }

    /// The membership that extends the lease over a clean agent restart; nil if this site holds no lease.
    public mutating func announceRestart(_ raft: some ReadOnlyRaftState, now: Instant) -> Membership? {
        guard case .held = status(raft, now: now), var own = raft.membership[raft.node] else { return nil }
        if announcement?.term != raft.term { announcement = (raft.term, now) }
        own.lease?.restartTerm = raft.term
        return raft.membership.setting(own)
    }

    private func record() -> SiteLeaseRecord { SiteLeaseRecord(durationMS: UInt64(duration / .milliseconds(1))) }

    /// The membership in which only this member has a lease record; nil if that changes nothing.
    private static func recording(_ record: SiteLeaseRecord?, in raft: some ReadOnlyRaftState) -> Membership? {
        var changed = raft.membership
        for var member in changed.members {
            member.lease = member.number == raft.node ? record : nil
            changed = changed.setting(member)
        }
        return changed.members == raft.membership.members ? nil : changed
    }

    // MARK: Waiting for another site

    /// When the member's nodes are certain to be read-only; nil if it holds no lease.
    private func fencedAt(_ member: Member, elected: Instant) -> Instant? {
        guard let lease = member.lease else { return nil }
        let expiry = max(elected + Self.allowingDrift(lease.duration), restartEnd(member) ?? .zero)
        return expiry + Self.allowingDrift(Self.fencingTime)
    }

    private func restartEnd(_ member: Member) -> Instant? {
        guard let term = member.lease?.restartTerm else { return nil }
        // The grace period of a restart announcement that `observe` has not seen yet has no known end.
        guard let seen = restarts[member.number], seen.term == term else { return Instant(nanoseconds: .max) }
        return seen.at + Self.allowingDrift(Self.restartGrace)
    }

    /// Clocks of different hosts may differ in speed by 5%.
    private static func allowingDrift(_ duration: Duration) -> Duration { duration * 21 / 20 }
}
