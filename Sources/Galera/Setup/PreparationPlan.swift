import ClusterCore
import Platform
import Probes
import ServerSettings

/// The fewest changes to server settings that make a surveyed cluster ready for a bridge. It performs no I/O.
///
/// A running node's `server_id` is never changed, because it would keep logging under the old one. Both sites may have
/// the same id: the agent resolves that when it starts its channel at a standby site.
struct PreparationPlan {
    /// What the administrator has said about the cluster's GTID domain.
    struct Numbering {
        var number: UInt32?
        /// Whether ``number`` replaces a domain that the cluster already uses.
        var replacesDomain: Bool = false
        /// The domain that an earlier run chose, or that the bridge has recorded. Nodes lose it if they restart without
        /// the option file.
        var established: UInt32?
        /// Whether the cluster's agent is a member of a bridge already.
        var isInBridge: Bool = false
    }

    let nodes: [SurveyedNode]
    /// The cluster's `wsrep_gtid_domain_id` after the changes.
    let domain: UInt32
    private let numbering: Numbering
    private let serverIDs: ServerIDPlan
    private let localDomains: [String: UInt32]

    /// The distance to the next candidate for a domain that is in use. It keeps clear of the other sites' numbers.
    private static let domainStride: UInt32 = 100
    private static let defaultRetentionSeconds: Int = 7 * 86_400

    init(_ nodes: [SurveyedNode], _ numbering: Numbering) {
        self.nodes = nodes
        self.numbering = numbering
        domain = Self.chooseDomain(nodes, numbering)
        serverIDs = ServerIDPlan(nodes: nodes)
        localDomains = NodeLocalDomain.changes(nodes, cluster: domain)
    }

    private static func chooseDomain(_ nodes: [SurveyedNode], _ numbering: Numbering) -> UInt32 {
        let used = Set(nodes.flatMap { $0.seen.position.gtids.map(\.domain) + [$0.seen.localDomain] })
        // Without the GTID mode, each node has numbered a domain for itself. Galera's numbers could go backwards there.
        let working = nodes.first { $0.seen.domain != 0 && ($0.hasGTIDMode || !used.contains($0.seen.domain)) }
        if let kept = working?.seen.domain ?? numbering.established,
            !numbering.replacesDomain || kept == numbering.number, numbering.isInBridge || !isShared(kept, nodes)
        {
            return kept
        }
        var domain = numbering.number ?? 1
        while used.contains(domain) || domain == 1 && mayFeedUnseenSource(nodes) { domain += domainStride }
        return domain
    }

    /// Whether the cluster may be in a ring whose channel into it has stopped. Its former source may have taken the
    /// default number since, and would still receive this cluster's writes.
    private static func mayFeedUnseenSource(_ nodes: [SurveyedNode]) -> Bool {
        let site = nodes.topology
        return !site.replicas.isEmpty && !site.channels.contains(where: \.isRunning)
            && !site.serverIDs.isSuperset(of: nodes.flatMap(\.seen.slavePosition.gtids).map(\.server))
    }

    /// Whether native replication brings another cluster's writes in this domain. A write of this cluster would be out
    /// of order there, and would stop replicas with `gtid_strict_mode`.
    private static func isShared(_ domain: UInt32, _ nodes: [SurveyedNode]) -> Bool {
        guard nodes.allSatisfy({ $0.seen.channel == nil }) else { return false }
        let own = nodes.topology.serverIDs
        return nodes.contains { node in
            guard let replicated = node.seen.slavePosition[domain] else { return false }
            return own.isDisjoint(with: [replicated.server, (node.seen.binlogPosition[domain] ?? replicated).server])
        }
    }

    var isOrdinaryServer: Bool { nodes[0].seen.isOrdinaryServer }
    private var domainVariable: String { isOrdinaryServer ? "gtid_domain_id" : "wsrep_gtid_domain_id" }

    /// Whether the cluster's transactions get other GTIDs from now on.
    var changesGTIDs: Bool { nodes.contains { !$0.hasGTIDMode || $0.seen.domain != domain } }

    /// The changes that a running node accepts. In this order, its writes move straight into the cluster's domain.
    func changes(on node: SurveyedNode) -> [NodeChange] {
        var wanted = [(domainVariable, "\(domain)")]
        wanted += node.configuration.preparedSettings.filter(\.requirement.isDynamic).map {
            ($0.name, $0.requirement.recommended)
        }
        if let local = localDomains[node.name] { wanted.append(("gtid_domain_id", "\(local)")) }
        let changes: [NodeChange?] = wanted.map { name, value in
            node.settings[name].flatMap { $0 == value ? nil : NodeChange(setting: name, from: $0, to: value) }
        }
        return (changes + [ApplierSettings.change(on: node, of: nodes)]).compactMap(\.self)
    }

    /// The settings that a node gets only by a restart with the ``optionFile``.
    func restartReasons(of node: SurveyedNode) -> [String] {
        node.configuration.preparedSettings.filter {
            !$0.requirement.isDynamic && node.configuration.unacceptedValue(of: $0) != nil
        }.map(\.name)
    }

    var restarts: [String] { nodes.filter { !restartReasons(of: $0).isEmpty }.map(\.name) }

    /// What the administrator should know although it needs no action here.
    var notes: [String] {
        var notes: [String] = []
        if let number = numbering.number, number != domain {
            notes.append(
                !numbering.replacesDomain && (nodes[0].seen.domain == domain || numbering.established == domain)
                    ? "--number \(number) is not used, because the cluster keeps its GTID domain \(domain). If the other "
                        + "site has the same one, add --renumber"
                    : "the GTID domain \(number) may be in use here, or at a server that this cluster has replicated from, "
                        + "so the cluster gets \(domain)")
        }
        if changesGTIDs, !nodes.topology.replicas.isEmpty {
            notes.append(
                "replicas receive the cluster's writes in the GTID domain \(domain). One that has DO_DOMAIN_IDS must "
                    + "list it beforehand")
        }
        if let warning = serverIDs.warning { notes.append(warning) }
        let readOnly = nodes.filter(\.seen.isReadOnly).map(\.name)
        if !readOnly.isEmpty, readOnly.count < nodes.count {
            notes.append(
                "at the primary site, the agent makes all nodes writable, also \(readOnly.joined(separator: ", "))")
        }
        let unlogged = nodes.filter { $0.settings["log_bin"] != "ON" }.map(\.name)
        if binlogName == nil, !unlogged.isEmpty {
            notes.append(
                "the nodes name their binlogs differently, so the option file has no log_bin. Add it on "
                    + unlogged.joined(separator: ", "))
        }
        return notes
    }

    // MARK: Obstacles

    /// What an administrator must fix first, each with its remedy.
    var obstacles: [String] {
        var obstacles = nodes.filter { !$0.seen.isPrimaryComponent }.map {
            "\($0.name) is not in the primary component of a Galera cluster; start the cluster first"
        }
        let domains = Set(nodes.filter(\.hasGTIDMode).map(\.seen.domain)).subtracting([0])
        if domains.count > 1, !numbering.replacesDomain {
            obstacles.append(
                "wsrep_gtid_domain_id differs between the nodes (\(domains.sorted())); make it the same, or run "
                    + "`wolfscale bridge prepare` with --number and --renumber")
        }
        if !numbering.isInBridge, nodes.contains(where: \.seen.runsEvents) {
            obstacles += nodes.filter { !$0.dormantEvents.isEmpty }.map {
                "the agent would start events that do not run now, because event_scheduler is off on \($0.name): "
                    + "\($0.dormantEvents.joined(separator: ", ")). Run ALTER EVENT … DISABLE for each, or turn that scheduler on"
            }
        }
        obstacles +=
            OrdinaryServerSetup.obstacles(nodes) + nodes.settingFindings(isInBridge: numbering.isInBridge).obstacles
        return obstacles + nodes.flatMap(GaleraSettingChecks.filters) + (changesGTIDs ? replicationObstacles : [])
    }

    /// In GTID mode, all nodes log under one server id. Native replication skips transactions by that id: a replica
    /// must not have it, and a channel in a ring must ignore it.
    private var replicationObstacles: [String] {
        var site = nodes.topology
        site.domain = domain
        let skipping = site.replicas.filter { site.loggedServerIDs.contains($0.serverID) }.map {
            "the replica \($0.address) has server_id \($0.serverID), under which this cluster will log, so it would "
                + "skip all writes; give it another server_id"
        }
        guard !site.replicas.isEmpty else { return skipping }
        let looping = site.nodes.filter { site.loggedServerIDs != [$0.serverID] }.flatMap(\.channels)
        return skipping
            + looping.filter { !$0.ignores(site) }.map {
                "if replication is circular, \($0) would apply this cluster's writes a second time once they have "
                    + "other GTIDs. To prevent that, \($0.advice(toIgnore: site))"
            }
    }

    // MARK: The option file

    /// The value for `log_bin`; nil if the nodes have different names, which one file would override.
    private var binlogName: String? {
        let names = nodes.compactMap { node -> String? in
            guard let name = node.settings["log_bin_basename"], !name.isEmpty else { return nil }
            return String(name.trimmingPrefix(node.settings["datadir"] ?? ""))
        }
        return Set(names).count > 1 ? nil : names.first ?? "binlog"
    }

    /// The nodes' own retention. Only a cluster that has no binlogs yet gets a limit that nobody has chosen.
    private var retentionSeconds: String? {
        let present = nodes.common("binlog_expire_logs_seconds")
        guard present == "0" else { return present }
        return nodes.common("log_bin") == "OFF" ? "\(Self.defaultRetentionSeconds)" : nil
    }

    /// The file repeats values that all nodes share, because it may replace an earlier one from which they came.
    var optionFile: String {
        // A node of an older release may share the file, and ignores an unknown option with the prefix `loose_`.
        let required: [(String, String?)] = nodes[0].configuration.preparedSettings.filter { $0.name != "log_bin" }.map
        {
            (($0.requirement.isNew ? "loose_" : "") + $0.name, $0.requirement.recommended)
        }
        let options: [(name: String, value: String?)] =
            [
                ("log_bin", binlogName), ("binlog_expire_logs_seconds", retentionSeconds),
                ("server_id", serverIDs.optionValue),
            ]
            + required
            + [
                (domainVariable, "\(domain)"),
                ("skip_slave_start", nodes.topology.channels.isEmpty ? "ON" : nil),
                ApplierSettings.option(for: nodes),
            ]
        let scope: String = isOrdinaryServer ? "for this site's server only" : "the same on all nodes of this site"
        var lines = ["# \(LinuxFamily.current.optionFile), \(scope)", "[mariadb]"]
        lines += options.compactMap { name, value in value.map { "\(name) = \($0)" } }
        // No agent runs yet that could make the restarted nodes writable again.
        lines +=
            restarts.isEmpty || nodes.allSatisfy(\.seen.isReadOnly)
            ? ["# A restarted node takes no writes until the agent of the primary site allows them.", "read_only = ON"]
            : ["# After the restarts, run `wolfscale bridge prepare` again. It completes this file."]
        return lines.joined(separator: "\n") + "\n"
    }
}
