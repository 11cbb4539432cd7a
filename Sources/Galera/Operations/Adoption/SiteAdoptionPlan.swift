import APIModel
import ClusterCore
import Platform
import Probes

/// Decides how a standby site that native replication has fed becomes part of a bridge. It performs no I/O.
struct SiteAdoptionPlan {
    let standby: SiteSummary
    let primary: SiteSummary
    /// The channels that bring the primary site's writes to the standby site.
    let inbound: [NativeChannel]
    /// The channels that bring the standby site's writes to the primary site.
    let outbound: [NativeChannel]

    /// The channel that `wolfscale bridge adopt --from` creates.
    static let temporaryChannel: String = "wolfscale_catch_up"

    /// - Parameter isNew: Whether the bridge has yet to feed the standby site.
    init(standby: SiteSummary, primary: SiteSummary, _ request: SiteAdoptionRequest, isNew: Bool) throws(AgentError) {
        self.standby = standby
        self.primary = primary
        if let node = (standby.topology.unsurveyed + primary.topology.unsurveyed).first {
            throw AgentError(
                "\(node) does not answer, and may have a native channel. Start it, or remove it from "
                    + "[[galera.endpoint]] and restart its site's agent")
        }
        if let node = (primary.unpreparedNodes + standby.unpreparedNodes).first {
            throw AgentError(
                "the Galera node \(node) has lost its GTID settings, so positions cannot be compared. Run `wolfscale "
                    + "bridge prepare` at its site, and copy the option file to all nodes there")
        }
        if let reason = SiteSafetyRules.obstacle(toDisconnecting: standby.topology, from: primary.topology) {
            throw AgentError(reason)
        }
        outbound = primary.topology.channels(from: standby.topology, by: [.direct])
        if let relayed = primary.topology.channels(from: standby.topology, by: [.relayed]).first {
            throw AgentError(
                "\(relayed) brings this site's writes to the primary site by way of another server. Remove that "
                    + "server's channel from this site, or \(relayed.removalAdvice)")
        }
        let known = standby.topology.channels(from: primary.topology, by: [.direct, .relayed])
        let unknown = standby.topology.channels(from: primary.topology, by: [.unknown])
        var named = unknown.filter { [request.channel, Self.temporaryChannel].contains($0.name) }
        if let name = request.channel, !(known + named).contains(where: { $0.name == name }) {
            throw AgentError(
                """
                no node of this site has a channel '\(name)' that can carry the primary site's writes. Correct \
                --channel; SHOW ALL SLAVES STATUS on the nodes lists the channels
                """)
        }
        if isNew, known.isEmpty, named.isEmpty, request.source == nil {
            guard unknown.count <= 1 else {
                throw AgentError(
                    "it is not clear which channel comes from the primary site: "
                        + unknown.map(\.description).joined(separator: ", or ") + ". Name it with --channel")
            }
            named = unknown
        }
        inbound = known + named
    }

    /// What the standby site loses with its native channel.
    var warnings: [String] {
        guard !inbound.isEmpty else { return [] }
        let delayed = inbound.filter { $0.delaySeconds > 0 }.map {
            "The channel on \($0.node) has MASTER_DELAY = \($0.delaySeconds), so the takeover can take that many seconds. "
                + "The bridge applies without a delay."
        }
        return delayed
            + primary.topology.channels.filter { $0.isRunning && !outbound.contains($0) }.map {
                "The primary site replicates from \($0.source). The bridge does not ship those writes: this site "
                    + "then needs a channel of its own from that server."
            }
    }

    private var domain: UInt32 { primary.topology.domain }

    /// The standby site's last transaction from the primary site. If the clusters once shared a GTID domain, its
    /// binlogs also have its own writes there, which the server id tells apart.
    var received: GTID? {
        let writers = primary.topology.serverIDs.union(primary.logged.gtids.map(\.server))
            .subtracting(standby.topology.serverIDs.subtracting(primary.topology.serverIDs))
        return GTIDPosition(standby.replicated.gtids + standby.logged.gtids.filter { writers.contains($0.server) })[
            domain]
    }

    /// Whether the standby site's GTID position says exactly how much of the primary site's history it has.
    var isPositionExact: Bool {
        if standby.contents.isEmpty, !primary.contents.isEmpty, standby.replicated.isEmpty { return false }
        return received?.sequence == standby.position[domain]?.sequence && received.map(primary.position.covers) ?? true
    }

    /// Whether the standby site shows signs of having replicated from the primary site, in any GTID domain.
    var wasReplica: Bool {
        received != nil || standby.replicated.gtids.contains { primary.logged.position[$0.domain] != nil }
    }

    /// The existing channel that must deliver a new transaction of the primary site before it is removed; nil if the
    /// bridge can take over where the standby site is.
    ///
    /// - Parameter isInLog: Whether the log has everything that the standby site lacks.
    func catchUpChannel(isInLog: Bool) throws(AgentError) -> NativeChannel? {
        // A running channel always proves its origin and its position.
        if let running = inbound.first(where: \.isRunning) { return running }
        if isInLog, isPositionExact { return nil }
        if inbound.count == 1 { return inbound[0] }
        guard inbound.isEmpty else {
            throw AgentError(
                "this site must catch up first, but has \(inbound.count) stopped channels, and a stale one would apply "
                    + "transactions twice. Start the one that ran last, and run `wolfscale bridge adopt` again")
        }
        let reload = "run `wolfscale bridge reload` here: it replaces all databases of this site"
        guard wasReplica else {
            throw AgentError(
                "this site lacks data that the other one had before the bridge began. To load it, \(reload)")
        }
        throw AgentError(
            "this site is behind the point where the bridge began, and has no native channel any more. To catch up from "
                + "the binlogs, run `wolfscale bridge adopt --from USER@HOST:PORT` here, with the server that it "
                + "replicated from. If those binlogs are purged, or the other site was restored from a backup, \(reload)"
        )
    }
}
