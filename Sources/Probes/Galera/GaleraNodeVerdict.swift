import ClusterCore

/// The health of a Galera node, which decides whether the bridge may use it.
public enum GaleraNodeVerdict: String, Sendable, Hashable, Codable, CaseIterable {
    case healthy
    /// The node is Synced, but has a long receive queue or a replication filter.
    case degraded
    /// The node is the donor of a state transfer. It is used only as a last resort.
    case donor
    /// The node is receiving a state transfer, or catching up.
    case joining
    /// The node is exempt from flow control, and may be far behind. It is used only as a last resort.
    case desynced
    /// The node is outside the primary component, or has an older view of the cluster than other nodes.
    case nonPrimary = "non-primary"
    /// The node is configured to reject queries, or has no complete binary log.
    case rejecting
    case unreachable
    /// The node's cluster UUID or GTID domain differs from this site's.
    case mismatched

    /// Whether the node takes part in its cluster, so that clients can use it.
    public var isUsable: Bool { rank != nil }

    /// Whether the node is Synced with the primary component, and accepts queries.
    public var isSynced: Bool { self == .healthy || self == .degraded }

    /// The preference among verdicts, where higher is better; nil for an unusable node.
    var rank: Int? {
        switch self {
        case .healthy: 3
        case .degraded: 2
        case .donor, .desynced: 1
        case .joining, .nonPrimary, .rejecting, .unreachable, .mismatched: nil
        }
    }

    /// Whether one probe establishes the verdict, because a healthy node never shows it transiently.
    fileprivate var isCertain: Bool {
        switch self {
        case .nonPrimary, .rejecting, .mismatched, .joining: true
        case .healthy, .degraded, .donor, .desynced, .unreachable: false
        }
    }
}

/// The verdict on a Galera node, with its reason.
public struct GaleraNodeAssessment: Sendable, Hashable {
    public var verdict: GaleraNodeVerdict
    /// Why the node is not healthy; empty if it is.
    public var reason: String
    /// Whether one probe establishes the verdict, without confirmation by the next.
    public var isCertain: Bool

    public init(_ verdict: GaleraNodeVerdict, _ reason: String = "", isCertain: Bool? = nil) {
        self.verdict = verdict
        self.reason = reason
        self.isCertain = isCertain ?? verdict.isCertain
    }

    /// Assesses a node from a single probe.
    /// - Parameter expected: This site's cluster; nil if that is not known yet.
    /// - Parameter newestConfID: The highest `wsrep_cluster_conf_id` that any node of this cluster has reported
    ///   recently.
    public init(_ seen: GaleraObservation, expected: GaleraClusterIdentity?, newestConfID: UInt64 = 0) {
        self = Self.assess(seen, expected, newestConfID)
    }

    /// The length of `wsrep_local_recv_queue` above which a node counts as degraded.
    static let receiveQueueMax = 1_000

    private static func assess(_ seen: GaleraObservation, _ expected: GaleraClusterIdentity?, _ newest: UInt64) -> Self
    {
        if let expected, seen.isPrimaryComponent || seen.localState > 0 {
            let unknown = "00000000-0000-0000-0000-000000000000"
            if seen.stateID != expected.stateID, seen.stateID != unknown, !seen.stateID.isEmpty {
                return Self(
                    .mismatched,
                    "it \(seen.isOrdinaryServer ? "has the id" : "belongs to the cluster") \(seen.stateID), and this site is \(expected.stateID)"
                )
            }
            if seen.domain != expected.domain, seen.isOrdinaryServer {
                return Self(
                    .mismatched,
                    "its gtid_domain_id is \(seen.domain), and this site's is \(expected.domain); run `wolfscale bridge "
                        + "prepare`, and restart the server with that option file")
            }
            if seen.domain != expected.domain {
                return Self(
                    .mismatched,
                    "its wsrep_gtid_domain_id is \(seen.domain), and this site's is \(expected.domain); SET GLOBAL "
                        + "wsrep_gtid_domain_id=\(expected.domain), and put it into its configuration")
            }
        }
        guard seen.isConnected, seen.isPrimaryComponent else {
            return Self(.nonPrimary, "it is not in the primary component (\(seen.clusterStatus))")
        }
        if seen.confID < newest, newest != .max {
            // The node may merely have been probed just before a view change.
            return Self(
                .nonPrimary, "its view of the cluster (\(seen.confID)) is older than that of others (\(newest))",
                isCertain: false)
        }
        if seen.rejectsQueries != "NONE" {
            return Self(.rejecting, "wsrep_reject_queries is \(seen.rejectsQueries)")
        }
        guard seen.binlog == .open else { return Self(.rejecting, "its binary log is off") }
        if expected != nil, seen.hasLostGTIDDomain {
            return Self(
                .rejecting,
                "since its recovery, it logs in GTID domain \(seen.counter.domain); SET GLOBAL wsrep_gtid_domain_id=\(seen.domain)"
            )
        }
        if seen.localState == 2 {
            if seen.isDesynced { return Self(.desynced, "wsrep_desync is ON") }
            if seen.donorRejectsQueries { return Self(.rejecting, "it is a donor, and donors reject queries here") }
            return Self(.donor, "it is the donor of a state transfer, or a backup lock has desynced it")
        }
        if seen.localState != 4 || !seen.isReady {
            return Self(.joining, "it is \(seen.localStateComment.isEmpty ? "starting" : seen.localStateComment)")
        }
        if seen.isDesynced { return Self(.desynced, "wsrep_desync is ON") }
        if let filter = seen.filters.first { return Self(.degraded, "\(filter.name) is \(filter.value)") }
        if seen.receiveQueue > receiveQueueMax {
            return Self(.degraded, "\(seen.receiveQueue) write sets wait to be applied")
        }
        return Self(.healthy)
    }
}

/// The result of one probe of a Galera node.
public enum GaleraProbeResult: Sendable, Hashable {
    case seen(GaleraNodeAssessment)
    /// The connection or the login was refused, so the node counts as unreachable immediately.
    case refused(String)
    /// The probe timed out, or lost its connection.
    case silent(String)
}

/// Debounces the probes of a Galera node into a stable verdict.
///
/// A bad state that cannot be transient counts immediately. Other states, and every recovery, must be seen several
/// times in a row.
public struct GaleraHealthDebouncer: Sendable, Hashable {
    public private(set) var assessment: GaleraNodeAssessment
    /// When the node's verdict last changed.
    public private(set) var since: Instant
    private var candidate: GaleraNodeAssessment?
    private var candidateCount = 0
    private var hasProbed = false

    /// How many consecutive probes must show a worse state that may be transient.
    static let probesForWorse = 2
    /// How many consecutive probes must show a better state.
    static let probesForBetter = 3

    public init(now: Instant) {
        assessment = GaleraNodeAssessment(.unreachable, "it has not been probed yet")
        since = now
    }

    /// - Returns: whether the verdict changed.
    public mutating func handle(_ sample: GaleraProbeResult, now: Instant) -> Bool {
        let new: GaleraNodeAssessment
        switch sample {
        case .seen(let seen): new = seen
        case .refused(let reason), .silent(let reason): new = GaleraNodeAssessment(.unreachable, reason)
        }
        let isCertain = if case .refused = sample { true } else { new.isCertain }
        let isFirst = !hasProbed
        hasProbed = true
        if new.verdict == assessment.verdict {
            candidate = nil
            assessment.reason = new.reason
            return false
        }
        candidateCount = candidate?.verdict == new.verdict ? candidateCount + 1 : 1
        candidate = new
        let better = (new.verdict.rank ?? 0) > (assessment.verdict.rank ?? 0)
        let needed = isFirst || (isCertain && !better) ? 1 : better ? Self.probesForBetter : Self.probesForWorse
        guard candidateCount >= needed else { return false }
        assessment = new
        since = now
        candidate = nil
        return true
    }
}
