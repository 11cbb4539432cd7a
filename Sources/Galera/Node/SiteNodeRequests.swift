import MariaDBWire
import Probes
import WANLink

/// A timer that runs on a node, also when the agent is dead, frozen or cut off. When it expires, it fences the node,
/// unless one that was issued later is still running. (B7)
package struct LeaseTimer: Sendable, Equatable {
    /// An earlier reading of the node's clock. The timer counts from there, so a delay on its way does not extend it.
    package var issuedAt: Duration
    package var duration: Duration
    /// False for a timer that only supersedes the earlier ones.
    package var fences: Bool

    /// How many timers the agent starts during one lease.
    static let renewalsPerLease: Int = 4

    package init(issuedAt: Duration, duration: Duration, fences: Bool = true) {
        self.issuedAt = issuedAt
        self.duration = duration
        self.fences = fences
    }
}

/// The oldest thread of a node that can keep it from committing.
package struct NodeStallCause: Sendable, Equatable {
    package enum Kind: Sendable, Equatable {
        /// Only the statement's first word is kept, because the rest may hold secrets.
        case ddl(verb: String, thread: String)
        /// An applier waits for a lock. The state is the server's text.
        case lock(state: String)
        /// The appliers wait for a write set that none of them is applying (MDEV-38260). `fix` is the release to upgrade to.
        case hungAppliers(fix: ServerVersion)
    }

    var kind: Kind
    var seconds: Int
}

/// Where a replica channel fetches its transactions.
package struct ChannelSource: Sendable {
    package enum Encryption: Sendable {
        case off
        /// - Parameter authority: The path of the CA certificates on the node; empty for none.
        case tls(authority: String, verifiesServer: Bool)
    }

    /// The channel's own `slave_parallel_mode`.
    package enum ParallelMode: Sendable {
        case disabled
        case optimistic
        /// The mode that the administrator has chosen for the node.
        case inherited
    }

    package var address: PeerAddress
    package var login: MariaDBCredentials
    package var encryption: Encryption = .off
    package var ignoredDomain: UInt32?
    package var parallelMode: ParallelMode = .disabled

    /// The name of the channel by which a standby site fetches the log from its agent.
    package static let bridgeChannel: String = "wolfscale"

    package init(address: PeerAddress, login: MariaDBCredentials) {
        self.address = address
        self.login = login
    }
}

/// The moment before a run of transactions, or the one after it.
package enum RowMoment: Sendable { case before, after }

/// A transaction of the agent that changes no application's data.
///
/// Galera replicates a chosen GTID sequence number with a row write. Only nodes that log under the
/// writer's server id continue from there.
package enum BookkeepingWrite: Sendable {
    case createMarkerTable
    /// A row write that leaves its table as it was, so that every site can apply it.
    case marker
    case createReloadTable
    /// A row write that keeps every agent from replicating into a partly loaded site.
    case setReloadMarker
    /// Sets the reload marker, and records with it that the site holds a drill's writes.
    case setDrillMarker

    /// Also deletes the position rows, which describe the data that was replaced.
    case clearReloadMarker
}
