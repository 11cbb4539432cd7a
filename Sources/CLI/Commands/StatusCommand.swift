import APIModel
import ArgumentParser
import ClusterCore
import Foundation
import Platform
import Replication

struct StatusCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "status", abstract: "Show where the writes go, what is at risk, and what to do next.",
        discussion: """
            On a terminal, a bridge's status has one line for each site. In a pipe, and with --verbose, it has the table of \
            members, the nodes and the recent events. Exits with 1 when no agent answers.
            """)

    @OptionGroup var options: ConfigFileOption
    @Flag(help: "Print the API's JSON response.") var json = false
    @Flag(help: "Refresh every second, until you press Ctrl-C.") var watch = false
    @Flag(name: .shortAndLong, help: "Add the state of Raft and the log, and the advice for every member.")
    var verbose: Bool = false

    private static let clear = "\u{1B}[H\u{1B}[2J"

    func run() async throws {
        let api = try LocalAgentClient(options.load())
        print(try await render(api))
        while watch {
            try await Task.sleep(for: .seconds(1))
            do throws(CLIError) {
                let text = try await render(api)
                // Clear the screen only once the new status is complete.
                if !json { Swift.print(Self.clear, terminator: "") }
                print(text)
            } catch {
                // Keep watching after an error, because the agent may be restarting.
                if !json { FileHandle.standardError.write(Data(Self.clear.utf8)) }
                printError(error.description)
            }
        }
    }

    private func render(_ api: LocalAgentClient) async throws(CLIError) -> String {
        let body = try await api.send(.get, "/status")
        if json { return String(decoding: body, as: UTF8.self) }
        let status = try api.decode(NodeStatus.self, from: body)
        let cluster = try await api.cluster()
        if cluster.bridge == true, cluster.overview != nil, !verbose, isatty(STDOUT_FILENO) == 1 {
            return BridgeStatusView(cluster: cluster, own: status).text
        }
        var parts: [String] = [MemberListFormatter.headline(cluster)]
        if let overview = cluster.overview { parts.append(OverviewFormatter.render(overview)) }
        // The agent of an earlier release sends no overview.
        let showsAdvice: Bool = verbose || cluster.overview == nil
        parts.append(
            MemberListFormatter.conditions(cluster, withAdvice: showsAdvice) + MemberListFormatter.table(cluster)
                + (verbose ? "\n" + MemberListFormatter.leader(cluster) : ""))
        parts.append(NodeStatusFormatter.render(status, in: cluster, isVerbose: verbose))
        if let bridge = status.bridge {
            parts.append(BridgeStatusFormatter.render(bridge, unapplied: status.lag.entries))
        }
        return parts.joined(separator: "\n\n")
    }
}

enum NodeStatusFormatter {
    static func render(_ status: NodeStatus, in cluster: ClusterStatus? = nil, isVerbose: Bool) -> String {
        let node = status.node
        let site = node.site.isEmpty ? "" : ", site \(node.site)"
        var rows = [
            ("node", "\(node.id) (member \(node.number), \(node.role.rawValue)\(site)), version \(status.version)"),
            ("cluster", "\(status.cluster.name) (\(status.cluster.id))"),
        ]
        if isVerbose { rows += [("raft", raft(status.raft)), ("log", log(status.log))] }
        rows += [
            ("database", database(status.database)), ("lag", lag(of: status, in: cluster)),
        ]
        if let delay = status.delay { rows.append(("delay", delay.summary)) }
        if let catchUp = status.catchUp { rows.append(("catching up", PeerLinkStatusFormatter.progress(catchUp))) }
        rows += status.links.map { ("link", PeerLinkStatusFormatter.line($0)) }
        if let tls = status.tls { rows.append(("tls", Self.tls(tls))) }
        if let backup = status.backup { rows.append(("backup", Self.backup(backup))) }
        rows += status.warnings.map { ("warning", $0) }
        rows += status.orphans.map { ("orphans", orphans($0)) }
        rows += status.events.map { ("event", "\($0.time) \($0.message)") }
        let width = rows.map(\.0.count).max() ?? 0
        return rows.map { "\($0.0.padding(toLength: width, withPad: " ", startingAt: 0))  \($0.1)" }.joined(
            separator: "\n")
    }

    private static func raft(_ raft: NodeStatus.Raft) -> String {
        guard let leader = raft.leaderID else { return "\(raft.state), term \(raft.term), no leader known" }
        let api = raft.leaderAPI.flatMap { $0.isEmpty ? nil : " (\($0))" } ?? ""
        return "\(raft.state), term \(raft.term), leader \(leader)\(api)"
    }

    private static func log(_ log: NodeStatus.Log) -> String {
        "entries \(log.first) to \(log.last), durable \(log.durable), committed \(log.committed), "
            + "applied \(log.applied)"
    }

    private static func database(_ database: NodeStatus.Database) -> String {
        let access: String = database.state == BridgeRoleState.drillingName ? "not for production" : "read-only"
        var parts = ["\(database.state), \(database.mode)", database.writable ? "writable" : access]
        if database.durability == "log" { parts.append("durability log") }
        if let endpoint = database.endpoint { parts.append("at \(endpoint)") }
        if let gtid = database.gtid, !gtid.isEmpty { parts.append("GTID \(gtid)") }
        return parts.joined(separator: ", ")
    }

    private static func orphans(_ orphans: OrphanExportRecord) -> String {
        (orphans.gtids.isEmpty ? "rows" : orphans.gtids)
            + " (\(orphans.transactions) \(orphans.transactions == 1 ? "transaction" : "transactions"), "
            + "in \(orphans.sqlFile)): only this host had that. Run `wolfscale orphans show`, then `apply` or `discard`"
    }

    private static func backup(_ backup: BackupStatus) -> String {
        var parts: [String] = []
        if let copying = backup.copyingMB {
            parts.append("\(backup.member) is copying the data: \(copying) MB so far")
            if let waiting = backup.waiting { parts.append("waiting for the destination: \(waiting)") }
        }
        if backup.failure != nil { parts.append("failing at \(backup.member); see the warning") }
        if let since = backup.restorableSince, let until = backup.restorableUntil {
            let isSound: Bool = backup.failure == nil && backup.restoreObstacle == nil && backup.proofFailure == nil
            parts.append("any moment from \(since) until \(until) \(isSound ? "can be restored" : "was stored")")
        } else if backup.copyingMB == nil {
            parts.append("none yet; \(backup.member) makes them")
        }
        if let proven = backup.provenAt { parts.append("last restored for a trial at \(proven)") }
        if let failure = backup.proofFailure { parts.append("the last trial failed: \(failure)") }
        return parts.joined(separator: "; ")
    }

    private static func tls(_ tls: NodeStatus.TLS) -> String {
        guard tls.enabled else { return "off" }
        let days = tls.daysLeft.map { $0 < 0 ? ", expired" : ", \($0) days left" } ?? ""
        return "certificate of \(tls.certificate ?? "nobody") until \(tls.notAfter ?? "?")\(days)"
    }

    /// A bridge's primary site has no lag of its own, so it reports that of its standby sites.
    private static func lag(of status: NodeStatus, in cluster: ClusterStatus?) -> String {
        guard status.raft.leaderID != nil else { return "unknown" }
        guard let cluster, cluster.bridge == true, let primary = cluster.primarySite else { return lag(status.lag) }
        guard primary.state != .offline else { return "unknown" }
        guard primary.id == status.node.id else { return lag(status.lag) }
        let lags: [String] = BridgeSites(cluster, local: primary.id).standbys.compactMap { member in
            let channel: BridgeReplicaChannelStatus? = status.bridge?.sites.first { $0.member == member.id }?.channel
            guard member.state != .offline, let seconds = channel?.secondsBehind else {
                return "unknown at \(member.siteLabel)"
            }
            return seconds == 0 ? nil : "\(seconds) s at \(member.siteLabel)"
        }
        return lags.isEmpty ? "none" : lags.joined(separator: ", ")
    }

    private static func lag(_ lag: NodeStatus.Lag) -> String {
        let seconds = lag.seconds.map { ", \(BridgeStatusFormatter.tenths($0)) s" } ?? ""
        return lag.entries == 0 ? "none" : "\(lag.entries) \(lag.entries == 1 ? "entry" : "entries")\(seconds)"
    }

}

enum PeerLinkStatusFormatter {
    private static let barWidth = 20

    static func line(_ link: MemberLinkStatus) -> String {
        var parts = ["\(link.peer): \(link.state.rawValue)"]
        if let rtt = link.rttMS { parts.append("\(rtt) ms") }
        if link.reversed == true { parts.append("opened by \(link.peer)") }
        if link.streams > 1 { parts.append("\(link.streams) streams") }
        if let congestion = link.congestion { parts.append(congestion) }
        if let level = link.level { parts.append("\(link.compression) level \(level)") }
        if link.bytesRaw > 0 {
            parts.append("sent \(ByteCount.text(link.bytesRaw)) as \(ByteCount.text(link.bytesWire))")
        }
        if let obstacle = link.obstacle { parts.append(obstacle) }
        if link.state == .down, let failure = link.lastFailure { parts.append(failure) }
        if let catchUp = link.catchUp { parts.append(progress(catchUp)) }
        return parts.joined(separator: ", ")
    }

    /// A progress bar such as `[########            ] 41 %, 12345 entries (512 MB) to go at 11 MB/s, about 46 s`.
    static func progress(_ catchUp: CatchUpProgress) -> String {
        let done = Int((catchUp.fractionDone * Double(barWidth)).rounded(.down))
        let bar = String(repeating: "#", count: done) + String(repeating: " ", count: barWidth - done)
        return "[\(bar)] \(Int(catchUp.fractionDone * 100)) %, \(catchUp.description)"
    }

}

/// Formats both sites of a bridge for `wolfscale status`: Galera nodes, replica channel, capture and link.
enum BridgeStatusFormatter {
    /// - Parameter unapplied: How many log entries the local Galera cluster has not applied.
    static func render(_ bridge: BridgeStatus, unapplied: UInt64) -> String {
        var table = TextTable(
            ["SITE", "NODE", "ENDPOINT", "WSREP", "VERDICT", "USE", "READ ONLY", "QUEUE", "PROBE"],
            rightAligned: [7, 8])
        for site in bridge.sites {
            for node in site.nodes {
                table.add([
                    site.site.isEmpty ? site.member : site.site, node.name.isEmpty ? "-" : node.name, node.endpoint,
                    node.wsrepState.isEmpty ? "-" : node.wsrepState, node.verdict, node.inUse ? use(site) : "",
                    node.readOnly ? "yes" : "no", "\(node.receiveQueue)",
                    node.roundTripMS.map { "\(tenths($0)) ms" } ?? "-",
                ])
            }
        }
        var lines = [table.render()]
        for (index, site) in bridge.sites.enumerated() {
            // The local site comes first. The lag of other sites is shown with their links.
            lines += self.lines(site, unapplied: index == 0 ? unapplied : nil)
        }
        for link in bridge.links {
            let trip = link.roundTripMS.map { ", round trip \(tenths($0)) ms" } ?? ""
            let behind = link.behind.map { $0 == 0 ? ", has all" : ", \($0) entries behind" } ?? ""
            lines.append("link to \(link.member): \(link.connected ? "up" : "down")\(trip)\(behind)")
        }
        return lines.joined(separator: "\n")
    }

    private static func use(_ site: BridgeSiteStatus) -> String { site.capture != nil ? "source" : "target" }

    private static func lines(_ site: BridgeSiteStatus, unapplied: UInt64?) -> [String] {
        let name = site.site.isEmpty ? site.member : site.site
        var lines = ["site \(name): \(site.state)" + (site.trouble.map { ": \($0)" } ?? "")]
        if let used = site.nodes.first(where: \.inUse), let choice = site.choice {
            lines.append("  uses \(used.name.isEmpty ? used.endpoint : used.name): \(choice)")
        }
        if let capture = site.capture {
            let from = capture.endpoint.map { "from \($0)" } ?? "not attached"
            lines.append(
                "  capture \(from), at \(capture.gtid.isEmpty ? "the beginning" : capture.gtid)"
                    + (capture.paused ? ", paused" : "")
                    + (capture.errant > 0 ? ", \(capture.errant) errant transactions not shipped" : ""))
        }
        if let channel = site.channel {
            let behind = channel.secondsBehind.map { ", \($0) s behind" } ?? ""
            let error = channel.error.map { ", \($0)" } ?? ""
            let left = unapplied.map { $0 == 0 ? ", all applied" : ", \($0) entries to apply" } ?? ""
            lines.append(
                "  channel on \(channel.endpoint), \(channel.running ? "running" : "not running")\(left)\(behind)\(error)"
            )
        }
        return lines
    }

    static func tenths(_ value: Double) -> String {
        let tenths = Int((min(max(value, 0), 1e9) * 10).rounded())
        return "\(tenths / 10).\(tenths % 10)"
    }
}
