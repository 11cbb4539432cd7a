/// The cluster's recent events, as recorded by its leaders: outages of members, changes of leader and write pauses.
///
/// Members exchange the latest entries in their reports, so each also knows what happened while it was offline.
public struct ClusterTimeline: Sendable, Hashable, Codable {
    public struct TimelineEntry: Sendable, Hashable, Codable {
        public enum Kind: String, Sendable, Hashable, Codable {
            case lost, back, leads, troubled, well

            public var concernsHealth: Bool { self == .troubled || self == .well }
        }

        /// Milliseconds since 1970, by the clock of the leader that recorded the event.
        public var atMs: Int64
        public var kind: Kind
        /// The `node.id` of the member that the event concerns.
        public var member: String
        public var text: String
    }

    /// How long the leader has received nothing from a member.
    public struct MemberLiveness: Sendable {
        public var member: String
        public var silence: Duration
        /// Why the link to the member is down, if that is known.
        public var reason: String?

        public init(member: String, silence: Duration, reason: String?) {
            (self.member, self.silence, self.reason) = (member, silence, reason)
        }
    }

    public static let linesMax = 20
    /// How long a member may be silent before an outage is recorded. Restarts and congested links cause shorter gaps.
    public static let silenceMax = Duration.milliseconds(2_500)

    /// The recorded events, oldest first.
    public private(set) var lines: [TimelineEntry] = []

    public init() {}

    /// Records the members that have stopped or resumed responding. Only the leader calls this.
    ///
    /// - Returns: The new entries.
    public mutating func observe(_ contacts: [MemberLiveness], nowMs: Int64) -> [TimelineEntry] {
        var new: [TimelineEntry] = []
        for contact in contacts {
            let last = last(of: [.lost, .back], about: contact.member)
            let isLost = contact.silence > Self.silenceMax
            guard isLost != (last?.kind == .lost) else { continue }
            // The entry must sort after the member's previous one, or every check would record it again.
            let earliest = last.map { $0.atMs + 1 } ?? .min
            if isLost {
                let reason = contact.reason.map { " (\($0))" } ?? ""
                new.append(
                    TimelineEntry(
                        atMs: max(nowMs - contact.silence.wholeMilliseconds, earliest), kind: .lost,
                        member: contact.member,
                        text: "\(contact.member) stopped answering\(reason)"))
            } else if let last {
                let away = Duration.milliseconds(nowMs - last.atMs).inWords
                new.append(
                    TimelineEntry(
                        atMs: max(nowMs, earliest), kind: .back, member: contact.member,
                        text: "\(contact.member) answers again, after \(away)"))
            }
        }
        return add(new)
    }

    /// Records that a responding member has become unhealthy, or has recovered.
    ///
    /// - Parameter trouble: Why the member is unhealthy, and for how long; nil if it is healthy.
    /// - Parameter isSevere: Records the problem immediately, because a quick repair would otherwise hide it.
    public mutating func observe(
        _ member: String, trouble: (text: String, lasts: Duration)?, isSevere: Bool = false, nowMs: Int64
    ) -> [TimelineEntry] {
        let last = last(of: [.troubled, .well], about: member)
        if let trouble {
            guard last?.kind != .troubled, isSevere || trouble.lasts > Self.silenceMax else { return [] }
            let begun = max(nowMs - trouble.lasts.wholeMilliseconds, (last?.atMs ?? 0) + 1)
            return add([TimelineEntry(atMs: begun, kind: .troubled, member: member, text: "\(member): \(trouble.text)")]
            )
        }
        guard let last, last.kind == .troubled else { return [] }
        let text = "\(member) works again, after \(Duration.milliseconds(nowMs - last.atMs).inWords)"
        return add([TimelineEntry(atMs: max(nowMs, last.atMs + 1), kind: .well, member: member, text: text)])
    }

    private func last(of kinds: [TimelineEntry.Kind], about member: String) -> TimelineEntry? {
        lines.last { $0.member == member && kinds.contains($0.kind) }
    }

    /// Why the previous primary stopped taking writes.
    public enum LeaderChangeCause: Sendable { case handover, lostMember, lostDatabase, lostSite, fullDisk }

    /// Records that a leader's database has become writable.
    ///
    /// - Parameter previous: The previous primary, which may be the same member; nil if unknown.
    /// - Parameter waited: How long the cluster took no writes; nil if unknown.
    public mutating func recordLeader(
        _ leader: String, after previous: String?, _ cause: LeaderChangeCause, waited: Duration?, nowMs: Int64
    ) -> [TimelineEntry] {
        let cause =
            previous.map { previous in
                switch cause {
                case .handover: ", because \(previous) handed over"
                case .lostMember: ", because \(previous) was lost"
                case .fullDisk: ", because the disk of \(previous) was full"
                case .lostSite: ", because \(previous) was lost with the majority; its last writes may be missing"
                case .lostDatabase: ", because \(previous == leader ? "its" : previous + "'s") database was lost"
                }
            } ?? ""
        let pause = waited.map { "; writes waited \($0.inWords)" } ?? ""
        return observe([MemberLiveness(member: leader, silence: .zero, reason: nil)], nowMs: nowMs)
            + add([TimelineEntry(atMs: nowMs, kind: .leads, member: leader, text: "\(leader) leads\(cause)\(pause)")])
    }

    /// Merges entries into the timeline, and returns those that are new.
    public mutating func add(_ others: [TimelineEntry]) -> [TimelineEntry] {
        let new = others.filter { !lines.contains($0) }
        guard !new.isEmpty else { return [] }
        lines = (lines + new).sorted { ($0.atMs, $0.text) < ($1.atMs, $1.text) }
        // The entry for an ongoing outage or problem is never evicted, or the leader would record it again.
        while lines.count > Self.linesMax,
            let oldest = lines.firstIndex(where: { line in
                switch line.kind {
                case .lost: last(of: [.lost, .back], about: line.member) != line
                case .troubled: last(of: [.troubled, .well], about: line.member) != line
                case .back, .well, .leads: true
                }
            })
        {
            lines.remove(at: oldest)
        }
        return new.filter { lines.contains($0) }
    }
}

extension Duration {
    var wholeMilliseconds: Int64 { Int64((self / .milliseconds(1)).rounded()) }

    /// The duration for display, such as `40 ms`, `0.6 s`, `2 m 32 s` or `3 h 5 m`.
    public var inWords: String {
        let seconds = max(0, self / .seconds(1))
        if seconds < 0.1 { return "\(Int((seconds * 1_000).rounded())) ms" }
        if seconds < 59.95 { return "\((seconds * 10).rounded() / 10) s" }
        let whole = Int(seconds.rounded())
        if whole < 3_600 { return "\(whole / 60) m \(whole % 60) s" }
        return "\(whole / 3_600) h \(whole % 3_600 / 60) m"
    }
}
