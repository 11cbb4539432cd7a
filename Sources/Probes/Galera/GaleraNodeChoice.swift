import ClusterCore

/// The facts by which ``GaleraNodeChoice`` ranks a Galera node.
public struct GaleraNodeCandidate: Sendable, Hashable {
    public var id: GaleraNodeID
    public var weight: Int
    public var assessment: GaleraNodeAssessment
    /// When the node's verdict last changed.
    public var since: Instant
    /// Which needed transactions the node's binary logs lack; nil if none.
    public var missing: String?

    public init(
        id: GaleraNodeID, weight: Int, assessment: GaleraNodeAssessment, since: Instant, missing: String? = nil
    ) {
        self.id = id
        self.weight = weight
        self.assessment = assessment
        self.since = since
        self.missing = missing
    }

    /// The node's rank, which takes precedence over its weight; nil if it is unusable.
    fileprivate var fitness: GaleraNodeRank? {
        assessment.verdict.rank.map { GaleraNodeRank(hasBinlogs: missing == nil, rank: $0) }
    }

    fileprivate var trouble: String {
        if let missing, fitness != nil { return "\(id): \(missing)" }
        return "\(id) is \(assessment.verdict.rawValue): \(assessment.reason)"
    }
}

private struct GaleraNodeRank: Comparable {
    var hasBinlogs: Bool
    var rank: Int

    static func < (a: Self, b: Self) -> Bool { a.hasBinlogs == b.hasBinlogs ? a.rank < b.rank : b.hasBinlogs }
}

/// The Galera node that the bridge should use, and why.
///
/// Nodes rank first by having the needed binary logs, then by verdict (healthy, degraded, donor or desynced; others
/// never), then by weight. The current node is kept until another ranks higher; a higher weight alone wins only after a
/// stable period.
public struct GaleraNodeChoice: Sendable, Hashable {
    public var id: GaleraNodeID?
    public var reason: String

    /// How long a node with a higher weight must be stable before it replaces the current one.
    static let preferAfter = Duration.seconds(30)

    public init(id: GaleraNodeID?, reason: String) {
        self.id = id
        self.reason = reason
    }

    public static func choose(_ candidates: [GaleraNodeCandidate], current: GaleraNodeID?, now: Instant)
        -> GaleraNodeChoice
    {
        guard let fittest = candidates.compactMap(\.fitness).max() else {
            let reasons = candidates.map(\.trouble)
            return GaleraNodeChoice(
                id: nil, reason: reasons.isEmpty ? "no endpoint is configured" : reasons.joined(separator: "; "))
        }
        let best = candidates.filter { $0.fitness == fittest }
        let present = best.first { $0.id == current }
        let heaviest = best.max { a, b in a.weight == b.weight ? a.id > b.id : a.weight < b.weight }
        if let present, let heaviest {
            let isSettled = now.duration(since: heaviest.since) >= preferAfter
            if heaviest.weight <= present.weight || !isSettled { return GaleraNodeChoice(id: present.id, reason: "") }
            return GaleraNodeChoice(id: heaviest.id, reason: "its weight is higher, and it has been stable for a while")
        }
        let reason = candidates.first { $0.id == current }?.trouble ?? "the first choice"
        return GaleraNodeChoice(id: heaviest?.id, reason: reason)
    }

    /// Explains, for status output, why the node in use is preferred to the others.
    public static func explain(_ id: GaleraNodeID, among candidates: [GaleraNodeCandidate]) -> String {
        guard let used = candidates.first(where: { $0.id == id }) else { return "" }
        let others = candidates.filter { $0.id != id }
        let usable = others.filter { $0.fitness != nil }
        guard !usable.isEmpty else { return others.isEmpty ? "the only one" : "the only one that can be used" }
        if used.missing == nil, usable.allSatisfy({ $0.missing != nil }) {
            return "the only one with the binary logs that are needed"
        }
        let equal = usable.filter { $0.fitness == used.fitness }
        if equal.isEmpty { return "in a better state than the others" }
        return equal.allSatisfy { $0.weight < used.weight }
            ? "of those in good state, it has the highest weight" : "in good state, and in use already"
    }
}

/// The transactions that a reader needs from a node's binary logs: everything after a position.
///
/// A Synced node may lack them, after a state transfer or after purging old files.
public struct BinlogRangeNeededByReader: Sendable, Hashable {
    public var position: GTIDPosition
    /// The GTID domains that must be complete. Other domains are node-local, and are read from their current end.
    public var domains: Set<UInt32>

    public init(after position: GTIDPosition, domains: Set<UInt32>) {
        self.position = position
        self.domains = domains
    }

    /// Describes what a node's binary logs lack; nil if they lack nothing, or their start is unknown.
    ///
    /// - Parameter start: The position after which the node's oldest binary log begins.
    public func missing(whenLogsBeginAfter start: GTIDPosition?) -> String? {
        guard let start else { return nil }
        for begin in start.gtids where domains.contains(begin.domain) {
            let held = position[begin.domain]
            if held.map({ $0.sequence < begin.sequence }) ?? true {
                let wanted = held.map { "everything after \($0)" } ?? "all of domain \(begin.domain)"
                return "its binary logs begin after \(begin), and \(wanted) is needed"
            }
        }
        return nil
    }
}
