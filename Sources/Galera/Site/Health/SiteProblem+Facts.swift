import ClusterCore
import Probes

extension SiteProblem {
    /// The facts about a site from which its problem is diagnosed.
    struct HealthFacts {
        var state: BridgeRoleState
        /// Whether this is the primary site.
        var isSource: Bool
        /// Why no Galera node can be used; nil when one can.
        var noNodeReason: String?
        var hasNonPrimaryNode = false
        /// Whether some node runs in the cluster's primary component, so that a bootstrap would split the cluster.
        var hasPrimaryComponent: Bool = false
        var isLoginRefused: Bool = false
        /// Nodes that run without the settings of `wolfscale bridge prepare`.
        var unprepared: [String] = []
        var bootstrapCandidate: BootstrapCandidate?
        /// Whether some node takes writes.
        var isWritable = true
        var mayTakeUnseenWrites: Bool = false
        /// The stage of replication that makes no progress although it has work.
        var stall: ReplicationStall?
        var clusterStall: GaleraStall?
        /// Running nodes that an administrator has taken out of service.
        var outOfService: [String] = []
        /// Whether an administrator has made a node read-only during a pause.
        var isLeftReadOnly: Bool = false
        /// The `node.id` of the other site's agent.
        var other: String
        /// Whether the other site's agent answers, and its site has the data.
        var canOtherTakeOver: Bool = true
        /// Whether the other site's agent is silent, or its nodes are lost or stalled.
        var isOtherDown: Bool = false
        /// Whether failover is automatic: the bridge has a witness, and the other site is within the loss limit.
        var hasWitness = false
        /// Another site's agent that reports its site as the primary.
        var rival: String?
        var awaitedLease: (site: String, seconds: Int)?
        /// Why the state machine's last action failed.
        var lastFailure: String?
        /// Whether no running node has the binlogs that continue the log.
        var lacksBinlogs: Bool = false
        var unreachable: [String] = []
        /// Nodes that form a cluster with another UUID.
        var otherCluster: [String] = []
        /// Nodes whose binary log turned itself off.
        var quarantined: [String] = []
        /// Running nodes that Galera has admitted although their rows may differ.
        var inconsistent: [String] = []
        var filters: [(node: String, setting: ReplicationFilter)] = []
        /// The last transaction of each GTID domain that the other site does not get.
        var unshipped: [GTID] = []
        /// The last transaction that was written at this site while it was the standby.
        var strayWrite: GTID?
        /// Whether the site's orphans were written while its applier was stopped.
        var hasCorrections = false
        /// Whether the applier has stopped at a transaction whose rows only a resynchronisation can bring.
        var hasLostRows: Bool = false
        var isOrdinaryServer: Bool = false
        /// The `node.id` of this site's agent.
        var member: String = ""
    }

    enum ReplicationStall: Sendable, Equatable {
        /// Nothing arrives from the node's binary log.
        case capture
        /// The log is full, so the agent reads no more.
        case fullLog(binlogsLastFor: Duration?)
        /// The node can't fetch the log from its agent.
        case fetching(reason: String)
        /// The channel was restarted, and has applied nothing since.
        case restarting(reason: String)
        /// The next transaction is DDL, which waits until this donor has finished a state transfer.
        case stateTransfer(donor: String)
        /// The channel runs and has applied nothing for a few seconds.
        case applierPaused
        /// The channel runs and has applied nothing for a minute.
        case applierStalled
        /// The channel is stopped, and repairs are paused until this time.
        case leftStopped(until: String)
    }
}
