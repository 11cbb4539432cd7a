import ClusterCore
import Logging
import NIOPosix
import Platform
import Probes

/// Transactions that a Galera node has for itself: a schema change with RSU, or writes to tables outside InnoDB. The bridge does not carry
/// them, so both sites need the same.
enum LocalTransactions {
    /// - Parameters:
    ///   - clusters: The domains of the bridge's clusters.
    ///   - otherSite: What the nodes of the other site hold; empty when that is not known.
    static func warnings(
        _ nodes: [(name: String, held: GTIDPosition)], clusters: Set<UInt32>, otherSite: [GTIDPosition]
    ) -> [String] {
        let found = nodes.map { node in
            (node.name, own(node.held, among: nodes.map(\.held), clusters))
        }.filter { !$0.1.isEmpty }
        guard !found.isEmpty else { return [] }
        let list = found.map { "\($0.0) (through \($0.1.map(\.description).joined(separator: ", ")))" }.joined(
            separator: ", ")
        // It may have one node only.
        let isDoneThere = otherSite.contains { !own($0, among: otherSite + nodes.map(\.held), clusters).isEmpty }
        return [
            "the bridge does not carry what a Galera node writes for itself: schema changes with RSU, and tables outside InnoDB. "
                + "There is some on \(list). "
                + (isDoneThere
                    ? "The other site has some, too: make sure that all nodes of both sites have the same schema"
                    : "If it was a schema change, make it on every node of both sites")
        ]
    }

    private static func own(_ held: GTIDPosition, among all: [GTIDPosition], _ clusters: Set<UInt32>) -> [GTID] {
        held.gtids.filter { gtid in !clusters.contains(gtid.domain) && all.contains { $0[gtid.domain] == nil } }
    }
}

/// What is said before it does harm: writes that the bridge does not carry, and settings of the Galera nodes that it needs otherwise.
extension BridgeDriver {
    /// What only some of the nodes hold, in domains that are no cluster's. (A domain from before Galera is on all of them.)
    var errantWarnings: [String] {
        let nodes = site.endpoints.filter(\.isReachable).compactMap { endpoint in
            endpoint.observation.map { (name: endpoint.name, held: $0.binlogState.position) }
        }
        return LocalTransactions.warnings(nodes, clusters: domains, otherSite: otherSites.flatMap(\.held))
    }

    /// Nodes that would take writes when they must not.
    var fencingWarnings: [String] {
        var warnings = site.ownReachableNodes.compactMap { endpoint -> String? in
            guard site.policy.takesWrites, lease.isRecorded, let failure = endpoint.watchdog.failure else { return nil }
            return "cannot renew the lease of \(endpoint.name): \(failure)"
        }
        let writable = site.endpoints.map(\.name).filter(site.memory.startedWritable.contains)
        if !writable.isEmpty { warnings.append(GaleraChecks.startsWritable(writable.joined(separator: ", "))) }
        return warnings
    }

    // MARK: Settings

    /// At the start, and again when a node has come back. Each finding is logged once, and stays in `/status` until it is fixed.
    func checkSettings() {
        guard checking == nil else { return }
        let checks = GaleraChecks(settings.configuration, ofRunningAgentAt: site.endpoints.map(\.address))
        checking = Task { [weak self, threads, logger] in
            do {
                let findings = try await threads.runIfActive { checks.run().filter { $0.result != .ok } }
                self?.found(findings)
            } catch { logger.debug("the nodes' settings were not checked", metadata: ["error": "\(error)"]) }
            self?.checking = nil
        }
    }

    private func found(_ findings: [Check]) {
        for finding in findings where !settingFindings.contains(finding) {
            logger.log(level: finding.result == .failed ? .error : .warning, "\(finding.message)")
            delegate?.bridgeRecorded("galera.setting", finding.message)
        }
        settingFindings = findings
    }
}
