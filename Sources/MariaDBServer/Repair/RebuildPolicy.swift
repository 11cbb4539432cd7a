import ClusterCore
import Probes

/// Decides, at the leader, whether a member's database may be replaced by a copy now: one at a time, and only while another good
/// copy exists. (I14)
enum RebuildPolicy {
    /// What the leader knows of a member's database.
    struct MemberDatabaseState: Equatable, Sendable {
        var id: String
        var number: NodeNumber
        /// Whether the database is a working primary or replica.
        var isGood: Bool
        var isRebuilding: Bool
        /// The transaction at which replication stopped for good.
        var stoppedAt: String?
        /// The MariaDB release series that is running, and the installed one that would start on a copy.
        var running, installed: ServerVersion.Series?
    }

    enum Decision: Equatable, Sendable {
        case yes
        case later(reason: String)
        /// Waiting does not help; an administrator must decide.
        case ask(reason: String)
    }

    /// - Parameter isWanted: True for an explicit request, which skips the checks that need an administrator.
    static func decide(_ asking: NodeNumber, isWanted: Bool, _ databases: [MemberDatabaseState]) -> Decision {
        let others = databases.filter { $0.number != asking }
        if let busy = others.first(where: \.isRebuilding) {
            return .later(reason: "\(busy.id) is being rebuilt, and one database is rebuilt at a time")
        }
        guard others.contains(where: \.isGood) else {
            return .later(reason: "no other member has a database that could be copied")
        }
        // An older MariaDB cannot use a newer one's copy. Its applier may have stopped at a TIMESTAMP beyond 2038, for
        // example.
        if !isWanted, let own = databases.first(where: { $0.number == asking }), let installed = own.installed,
            let oldest = others.filter({ $0.isGood && $0.stoppedAt == nil }).map({ $0.running ?? installed }).min(),
            oldest > installed
        {
            return .ask(
                reason:
                    "\(own.id) has MariaDB \(installed), which cannot use a copy of \(oldest). Install \(oldest) there first"
            )
        }
        if !isWanted, let stop = databases.first(where: { $0.number == asking })?.stoppedAt,
            let other = others.first(where: { $0.stoppedAt == stop })
        {
            return .ask(
                reason:
                    "\(other.id) stopped at the same transaction (\(stop)), so the leader may be the one that differs. Compare "
                    + "the databases, then run `wolfscale rebuild NODE` for each follower")
        }
        return .yes
    }

    /// The fixed cost of a copy, in bytes of log: it includes the server's own files, and must be prepared.
    private static let copyOverheadBytes: UInt64 = 300 << 20

    /// Whether a copy provisions a new member sooner than the log. Files are copied about twice as fast as the log is applied.
    static func isCopyQuicker(logBytes: UInt64, dataBytes: UInt64) -> Bool {
        logBytes > copyOverheadBytes + dataBytes / 2
    }

    /// A member that could send a copy. Followers rank before the primary, then members at the same site, then those
    /// with the least lag.
    struct Donor: Equatable, Sendable {
        var number: NodeNumber
        var isPrimary: Bool
        var isNear: Bool
        var entriesBehind: UInt64

        private var rank: (Int, Int, UInt64) { (isPrimary ? 1 : 0, isNear ? 0 : 1, entriesBehind) }

        /// - Parameter failed: The failed donors, the latest last. When all have failed, they are retried in turn.
        static func best(_ donors: [Donor], failed: [NodeNumber]) -> NodeNumber? {
            let untried = donors.filter { !failed.contains($0.number) }
            return untried.min { $0.rank < $1.rank }?.number ?? failed.first(where: donors.map(\.number).contains)
        }
    }
}

/// Stops automatic rebuilds after several have not helped. The data files are not the cause then, and further copies
/// would only load the donors.
struct RebuildCircuitBreaker: Sendable {
    /// The number of installed copies that never started to replicate.
    private var count = 0
    private static let countMax = 2
    /// The reason for the last rebuild, without digits, to detect a problem that keeps recurring.
    private var problem = ""
    private var recurrences = 0
    private var copiedAt: Instant?
    private static let recurrencesMax = 3
    private static let recurrenceWindow = Duration.seconds(120)

    /// The copies that arrived complete but failed `mariadb-backup --prepare`.
    private var unusable = (count: 0, reason: "")
    private static let unusableMax = 3

    mutating func couldNotPrepare(_ reason: String) { unusable = (unusable.count + 1, reason) }

    mutating func replaced(because reason: String, at now: Instant) {
        count += 1
        // Digits are ignored, because positions and times differ between occurrences of the same problem.
        let problem = reason.filter { !$0.isNumber }
        let isSame = problem == self.problem && copiedAt.map { now - $0 < Self.recurrenceWindow } ?? false
        (self.problem, recurrences, copiedAt) = (problem, isSame ? recurrences + 1 : 1, now)
    }

    mutating func follows() { (count, unusable.count) = (0, 0) }

    /// Why no further automatic rebuild is attempted for `reason`; nil if one may be.
    func obstacle(for reason: String) -> String? {
        if count >= Self.countMax {
            return "\(count) copies of other members' databases did not work here either. Read mariadbd.err and check "
                + "database.server_options, then run `wolfscale rebuild NODE`"
        }
        if unusable.count >= Self.unusableMax {
            return
                "\(unusable.count) copies could not be prepared on this host (\(unusable.reason)). Check its free disk space and memory, "
                + "then run `wolfscale rebuild NODE`"
        }
        if recurrences >= Self.recurrencesMax, reason.filter({ !$0.isNumber }) == problem {
            return
                "\(recurrences) copies have not fixed this problem, so the other members may have it, too. Look for the same error "
                + "in the leader's mariadbd.err, and repair that database first. Then run `wolfscale rebuild NODE`"
        }
        return nil
    }
}
