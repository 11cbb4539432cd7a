import ClusterCore
import Logging
import MariaDBClient
import MariaDBWire
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication

/// The groups of the site's nodes, and what is done to several of them at once.
extension GaleraSite {
    /// The endpoints that the agent may change. (I22)
    var managedNodes: [MonitoredGaleraNode] { endpoints.filter { $0.observation.map(isForeign) != true } }

    var usableNodes: [MonitoredGaleraNode] { endpoints.filter(\.verdict.isUsable) }

    /// The nodes that have answered before, without servers that have another site's GTID domain.
    var ownNodes: [MonitoredGaleraNode] {
        managedNodes.filter { $0.observation.map { $0.domain == expected?.domain } == true }
    }

    var ownReachableNodes: [MonitoredGaleraNode] { ownNodes.filter(\.isReachable) }

    /// The node with this `host:port` or `wsrep_node_name`; nil if there is none, or more than one.
    func node(named name: String) -> MonitoredGaleraNode? {
        let matches: [MonitoredGaleraNode] = endpoints.filter { $0.name == name || $0.observation?.nodeName == name }
        return matches.count == 1 ? matches[0] : nil
    }

    /// Whether a node belongs to another cluster, as after a stretched cluster was split. A new UUID alone does not
    /// show that: this site's own nodes get one from a bootstrap without `grastate.dat`.
    func isForeign(_ seen: GaleraObservation) -> Bool {
        let membership = cluster.knownMembership
        guard let own = membership[identity.number]?.galera, seen.stateID != own.stateID else { return false }
        return seen.domain != own.domain || membership.members.contains { $0.galera?.stateID == seen.stateID }
            || seen.clusterName != chosen?.observation?.clusterName ?? seen.clusterName
    }

    /// Whether applications can write at this site.
    var isWritable: Bool {
        // An agent that has just started leaves the nodes as they are.
        (isSource && policy.takesWrites || cluster.isLeader && policy == .untouched)
            && endpoints.contains(where: \.isWritable)
    }

    /// Whether the primary site may be committing although its agent can use no node, as when only the network between
    /// them has failed.
    var mayTakeUnseenWrites: Bool {
        isSource && chosen == nil && ownNodes.contains { $0.hasTimedOut && $0.observation?.isReadOnly == false }
    }

    /// Fences a site that seems to lack its own writes, and throws while a member is missing that may show a crash.
    func confirmSetBack(by readings: [SiteContinuity.Reading]) async throws {
        try await fencing.fenceUsableNodes()
        try discovery.requireAllMembers(in: readings)
    }

    /// Removes a node's replica channel, and records the ``PartialTransaction`` that it has left.
    func removeChannel(at endpoint: MonitoredGaleraNode, deadline: Duration = .seconds(10)) async throws {
        let known =
            if let seen = endpoint.observation { seen } else {
                try await endpoint.observe(inSync: false, deadline: deadline)
            }
        if isForeign(known) { return }
        // The binlog of a former holder is also ahead by what the next one has applied.
        let mayBeHolder = !isSource && (delegate?.channelHolder ?? endpoint.id) == endpoint.id
        // If a statement fails on one node alone, Galera expels that node, and the others have all of it.
        guard let seen = try await endpoint.removeChannel(deadline: deadline), mayBeHolder, seen.isPrimaryComponent,
            let partial = PartialTransaction(
                seen.channel, applied: seen.slavePosition,
                logged: seen.binlogPosition.restricted(to: otherDomains).gtids),
            try await readLog({ try $0.lastEntry(of: partial.gtid).flatMap { GTIDEvent($0.body) }?.isAtomic == false })
        else { return }
        memory.partialTransaction = "\(endpoint.name): \(partial). Run the rest of the statement by hand at this site"
    }

    /// Puts the nodes' commits on disk. A node that is set to sync rarely must not stop the bridge, and gets a warning.
    func syncToDisk(_ nodes: [MonitoredGaleraNode]) async throws {
        let failed = await failures(at: nodes) { [logger] node in
            do { try await node.connection.syncToDisk() } catch let error as SQLError where error.kind == .client {
                logger.warning("\(node.name): \(error.message)")
            }
        }
        try requireNone(failed)
    }

    func requireNone(_ failures: [(endpoint: MonitoredGaleraNode, reason: String)]) throws {
        if failures.isEmpty { return }
        throw ServerControlError.wrongState(
            failures.map { "\($0.endpoint.name): \($0.reason)" }.joined(separator: "; "))
    }

    /// Runs `body` on several nodes concurrently.
    ///
    /// - Returns: The nodes at which it failed, and why. Their control sessions are dropped, since they may hang.
    func failures(
        at endpoints: [MonitoredGaleraNode], _ body: @escaping @Sendable (MonitoredGaleraNode) async throws -> Void
    ) async -> [(endpoint: MonitoredGaleraNode, reason: String)] {
        await withTaskGroup(of: (endpoint: MonitoredGaleraNode, reason: String)?.self) { group in
            for endpoint in endpoints {
                group.addTask {
                    do {
                        try await body(endpoint)
                        return nil
                    } catch {
                        await endpoint.connection.reconnect()
                        return (endpoint, "\(error)")
                    }
                }
            }
            var failures: [(endpoint: MonitoredGaleraNode, reason: String)] = []
            for await case let failure? in group { failures.append(failure) }
            return failures
        }
    }
}
