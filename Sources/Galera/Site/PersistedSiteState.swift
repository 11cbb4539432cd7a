import ClusterCore
import Probes

/// What an agent has learned about its site, and keeps across restarts.
struct PersistedSiteState: Codable, Sendable, Equatable {
    /// `host:port` of the nodes that were discovered.
    var discovered: Set<String> = []
    /// `host:port` of the nodes that last started without `read_only`.
    var startedWritable: Set<String> = []
    /// The position in the GTID domains of third-party sources when the agent first saw the site, or last reloaded it.
    var foreignBaseline: GTIDState?
    /// True from a persistent applier error until the site replicates again. Local writes in that time count as manual
    /// fixes.
    var isApplierStopped: Bool?
    /// Describes a ``PartialTransaction``. No replica channel starts until an administrator has completed it.
    var partialTransaction: String?
    /// `host:port` of the nodes whose binary log turned itself off.
    var quarantined: Set<String>?
    /// `host:port` of the nodes that an administrator has taken out of service.
    var outOfService: Set<String>?
    /// `host:port` of the primary site's nodes that an administrator has made read-only during a pause.
    var leftReadOnly: Set<String>?
    /// `host:port` of the nodes on which the agent has turned `gtid_strict_mode` off for a repair.
    var strictModeSuspended: Set<String>?
    var nodeConsistency: InconsistentNodeDetector?
    /// `host:port` of the node that was chosen last.
    var lastChosen: String?
    var bootstrapCandidate: BootstrapCandidate?
    /// The last era in which the site was made the primary. It had no orphans then.
    var promotedInEra: UInt64?
    /// Each node's channels and replicas at its last probe, by `host:port`.
    var nativeReplication: [String: NativeReplication]?
    /// What the other sites' agents last reported, by `node.id`.
    var otherSites: [String: SiteTopology]?
    /// What the site has applied of the other sites' writes. Set only while `gtid_slave_pos` cannot be trusted.
    var provenPosition: GTIDState?
    /// Identifies the latest reload or resynchronisation in the API.
    var transferID: String?
    /// Nil while nothing is known about the site's rows.
    var differences: DifferenceLedger?
}
