import ClusterCore
import Probes

/// Decides, at the leader, whether a member's database may be replaced by a copy now: one at a time, and only while another good
/// copy exists. (I14)
package struct RebuildPolicy {
    /// What the leader knows of a member's database.
    package struct Database: Equatable, Sendable {
        var id: String
        var number: NodeNumber
        /// It serves or follows.
        package var isGood: Bool
        var isRebuilding: Bool
        /// The transaction at which replication stopped for good.
        var stoppedAt: String?
        /// Of the server that runs there, and of the one that would start on a copy.
        var running, installed: ServerVersion.Series?

        init(id: String, number: NodeNumber, isGood: Bool, isRebuilding: Bool, stoppedAt: String? = nil) {
            self.id = id
            self.number = number
            self.isGood = isGood
            self.isRebuilding = isRebuilding
            self.stoppedAt = stoppedAt
        }
    }

    enum Answer: Equatable, Sendable {
        case yes
        case later(reason: String)
        /// Nothing changes by waiting; a person has to decide.
        case ask(reason: String)
    }

    /// - Parameter isWanted: an administrator asked for it, and knows better.
    static func decide(_ asking: NodeNumber, isWanted: Bool, _ databases: [Database]) -> Answer {
        let others = databases.filter { $0.number != asking }
        if let busy = others.first(where: \.isRebuilding) {
            return .later(reason: "\(busy.id) is being rebuilt, and one database is rebuilt at a time")
        }
        guard others.contains(where: \.isGood) else {
            return .later(reason: "no other member has a database that could be copied")
        }
        // As after a TIMESTAMP beyond 2038, which only the newer one can store.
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

    /// Where a copy comes from: the follower that is least behind, near by if there is one; the leader only if nothing else is left.
    struct Donor: Equatable, Sendable {
        var number: NodeNumber
        var isPrimary: Bool
        var isNear: Bool
        var entriesBehind: UInt64

        init(number: NodeNumber, isPrimary: Bool, isNear: Bool, entriesBehind: UInt64) {
            self.number = number
            self.isPrimary = isPrimary
            self.isNear = isNear
            self.entriesBehind = entriesBehind
        }

        private var rank: (Int, Int, UInt64) { (isPrimary ? 1 : 0, isNear ? 0 : 1, entriesBehind) }

        /// - Parameter failed: Those that could not give one, the latest last. When all have failed, they take turns.
        static func best(_ donors: [Donor], failed: [NodeNumber]) -> NodeNumber? {
            let untried = donors.filter { !failed.contains($0.number) }
            return untried.min { $0.rank < $1.rank }?.number ?? failed.first(where: donors.map(\.number).contains)
        }
    }
}
