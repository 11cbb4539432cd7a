/// What happened to the cluster, as its leaders tell it: who stopped answering, who leads since when, how long writes waited.
///
/// Members exchange the last lines with their reports, so each can tell the story, also of the time when it was away.
public struct ClusterStory: Sendable, Hashable, Codable {
    public struct Line: Sendable, Hashable, Codable {
        public enum Kind: String, Sendable, Hashable, Codable {
            case lost, back, leads, troubled, well

            public var isAboutTrouble: Bool { self == .troubled || self == .well }
        }

        /// Milliseconds since 1970, by the clock of the leader that tells it.
        public var atMs: Int64
        public var kind: Kind
        /// The `node.id` that it is about.
        public var member: String
        public var text: String
    }

    /// How a member was doing when the leader looked.
    public struct Contact: Sendable {
        public var member: String
        public var silence: Duration
        /// Why the line to it is down, if that is known.
        public var reason: String?

        public init(member: String, silence: Duration, reason: String?) {
            (self.member, self.silence, self.reason) = (member, silence, reason)
        }
    }

    public static let linesMax = 20
    /// A shorter silence is a restart or a full line.
    public static let silenceMax = Duration.milliseconds(2_500)

    /// Oldest first.
    public private(set) var lines: [Line] = []

    public init() {}

    /// The leader compares what was told with what is.
    ///
    /// - Returns: new lines.
    public mutating func look(at contacts: [Contact], nowMs: Int64) -> [Line] {
        var new: [Line] = []
        for contact in contacts {
            let last = last(of: [.lost, .back], about: contact.member)
            let isLost = contact.silence > Self.silenceMax
            guard isLost != (last?.kind == .lost) else { continue }
            // A line that stood before the last one would be told again and again.
            let earliest = last.map { $0.atMs + 1 } ?? .min
            if isLost {
                let reason = contact.reason.map { " (\($0))" } ?? ""
                new.append(
                    Line(
                        atMs: max(nowMs - contact.silence.wholeMilliseconds, earliest), kind: .lost,
                        member: contact.member,
                        text: "\(contact.member) stopped answering\(reason)"))
            } else if let last {
                let away = Duration.milliseconds(nowMs - last.atMs).inWords
                new.append(
                    Line(
                        atMs: max(nowMs, earliest), kind: .back, member: contact.member,
                        text: "\(contact.member) answers again, after \(away)"))
            }
        }
        return add(new)
    }

    /// The same for a member that answers.
    ///
    /// - Parameters:
    ///   - trouble: Why it does not do its job, and for how long that has been so.
    ///   - isGrave: It is told at once, because its repair may be quick.
    public mutating func look(
        at member: String, trouble: (text: String, lasts: Duration)?, isGrave: Bool = false, nowMs: Int64
    ) -> [Line] {
        let last = last(of: [.troubled, .well], about: member)
        if let trouble {
            guard last?.kind != .troubled, isGrave || trouble.lasts > Self.silenceMax else { return [] }
            let begun = max(nowMs - trouble.lasts.wholeMilliseconds, (last?.atMs ?? 0) + 1)
            return add([Line(atMs: begun, kind: .troubled, member: member, text: "\(member): \(trouble.text)")])
        }
        guard let last, last.kind == .troubled else { return [] }
        let text = "\(member) works again, after \(Duration.milliseconds(nowMs - last.atMs).inWords)"
        return add([Line(atMs: max(nowMs, last.atMs + 1), kind: .well, member: member, text: text)])
    }

    private func last(of kinds: [Line.Kind], about member: String) -> Line? {
        lines.last { $0.member == member && kinds.contains($0.kind) }
    }

    /// Why writes are taken elsewhere than before, or again.
    public enum Cause: Sendable { case handover, lostMember, lostDatabase, lostSite, fullDisk }

    /// A new leader's database takes writes.
    ///
    /// - Parameters:
    ///   - previous: Who took writes before, which may be the same; nil if nobody knows.
    ///   - waited: How long nobody took writes; nil if that is not known.
    public mutating func leads(
        _ leader: String, after previous: String?, _ cause: Cause, waited: Duration?, nowMs: Int64
    ) -> [Line] {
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
        return look(at: [Contact(member: leader, silence: .zero, reason: nil)], nowMs: nowMs)
            + add([Line(atMs: nowMs, kind: .leads, member: leader, text: "\(leader) leads\(cause)\(pause)")])
    }

    /// - Returns: what was not known here.
    public mutating func add(_ others: [Line]) -> [Line] {
        let new = others.filter { !lines.contains($0) }
        guard !new.isEmpty else { return [] }
        lines = (lines + new).sorted { ($0.atMs, $0.text) < ($1.atMs, $1.text) }
        // What was told last of a lost member stays, or the leader would tell it again.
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

    /// `40 ms`, `0.6 s`, `2 m 32 s`, `3 h 5 m`
    public var inWords: String {
        let seconds = max(0, self / .seconds(1))
        if seconds < 0.1 { return "\(Int((seconds * 1_000).rounded())) ms" }
        if seconds < 59.95 { return "\((seconds * 10).rounded() / 10) s" }
        let whole = Int(seconds.rounded())
        if whole < 3_600 { return "\(whole / 60) m \(whole % 60) s" }
        return "\(whole / 3_600) h \(whole % 3_600 / 60) m"
    }
}
