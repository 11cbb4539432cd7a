import Config
import MariaDBClient
import Platform
import Probes

/// The server settings that decide how fast a standby site applies: what the set-up offers, and what status reports.
/// It performs no I/O. (decision 65)
enum ApplierSettings {
    typealias Node = (name: String, seen: GaleraObservation)

    /// The `slave_parallel_threads` that the set-up offers.
    static let threads: Int = 32
    /// With fewer threads than this, a node overlaps too few disk reads.
    static let threadsMin: Int = 16

    private static let variable: String = "slave_parallel_threads"

    // MARK: The set-up

    /// Why `wolfscale bridge prepare` does not give a site parallel appliers; nil if it does.
    private static func obstacle(at nodes: [SurveyedNode]) -> String? {
        if let channel = nodes.topology.channels.first {
            return "\(variable) would also apply to \(channel). Run `wolfscale bridge prepare` again when that is gone"
        }
        return nodes.lazy.compactMap { obstacle(at: ($0.name, $0.seen)) }.first
    }

    private static func obstacle(at node: Node) -> String? {
        let (name, seen): Node = node
        switch seen.appliers.obstacle {
        case .release(let fix):
            return
                "parallel appliers can stop or hang \(name) in its MariaDB release (MDEV-35465). Upgrade to \(fix) or later"
        case .mode: return "slave_parallel_mode on \(name) rules parallel batches out. Set it to optimistic"
        case .noRetries: return "parallel appliers need slave_transaction_retries above 0 on \(name)"
        case nil:
            guard seen.isOrdinaryServer, seen.appliers.threads == 0, !(seen.syncing.binlog && seen.syncing.engine)
            else {
                return nil
            }
            return "with parallel appliers, a crash of \(name) would cost a resynchronisation. Set sync_binlog = 1 and "
                + "innodb_flush_log_at_trx_commit = 1 first"
        }
    }

    /// The change that `wolfscale bridge prepare` makes on a node. A running channel keeps the setting from changing.
    static func change(on node: SurveyedNode, of nodes: [SurveyedNode]) -> NodeChange? {
        guard node.seen.appliers.threads == 0, node.seen.channel == nil, obstacle(at: nodes) == nil else { return nil }
        var change: NodeChange = NodeChange(setting: variable, from: "0", to: "\(threads)")
        let channelIsRunning: Int = 1198
        change.undo = change.undo.map {
            "BEGIN NOT ATOMIC DECLARE EXIT HANDLER FOR \(channelIsRunning) BEGIN END; \($0); END"
        }
        return change
    }

    /// The option file's line. It repeats a value that the nodes have, because it may replace the file that set it.
    static func option(for nodes: [SurveyedNode]) -> (name: String, value: String?) {
        let present: Set<Int> = Set(nodes.map(\.seen.appliers.threads))
        guard obstacle(at: nodes) == nil else { return (variable, present == [0] ? nil : nodes.common(variable)) }
        let wanted: Set<Int> = Set(present.map { $0 == 0 ? threads : $0 })
        return (variable, wanted.count == 1 ? wanted.first.map(String.init) : nil)
    }

    /// What `wolfscale bridge check` says about the threads that `wolfscale bridge prepare` leaves alone.
    static func findings(_ nodes: [SurveyedNode]) -> [DiagnosticCheck] {
        var texts: [String] = []
        if nodes.contains(where: { $0.seen.appliers.usableThreads == 0 }), let obstacle = obstacle(at: nodes) {
            texts.append("as a standby, this site applies with one thread, because \(obstacle)")
        } else if let node = nodes.first(where: { $0.seen.channel != nil }) {
            texts += [channelLimit(at: (node.name, node.seen))].compactMap(\.self)
        }
        if nodes.count > 1, let limit = galeraLimit(at: nodes.map { ($0.name, $0.seen) }) { texts.append(limit) }
        return texts.map { DiagnosticCheck("appliers", .ok, $0) }
    }

    // MARK: Status

    /// The settings that limit a standby site which is behind.
    ///
    /// - Parameter holder: The node with the channel.
    static func limits(at holder: Node, others: [Node], _ settings: Configuration.Galera) -> [String] {
        let limits: [String?] = [
            batchLimit(at: holder, settings), channelLimit(at: holder),
            galeraLimit(at: others.filter { $0.seen.receiveQueue > 0 }),
        ]
        return limits.compactMap { $0.map { "this site is behind, and its settings limit it: \($0)" } }
    }

    private static func batchLimit(at node: Node, _ settings: Configuration.Galera) -> String? {
        if settings.appliesBatches(atOrdinaryServer: node.seen.isOrdinaryServer) { return nil }
        let name: String = settings.batchApply ? "galera.batch_ordinary_server" : "galera.batch_apply"
        return
            "it commits each transaction separately. Unless readers of its binlog need every GTID, set \(name) = true, "
            + "and restart this site's agent"
    }

    private static func channelLimit(at node: Node) -> String? {
        let appliers: ApplierObservation = node.seen.appliers
        guard appliers.usableThreads < threadsMin else { return nil }
        if let obstacle = obstacle(at: node) { return "it applies with one thread, because \(obstacle)" }
        let (name, value, wanted): (String, Int, Int) =
            appliers.threads < threadsMin
            ? (variable, appliers.threads, threads) : ("slave_domain_parallel_threads", appliers.domainThreads, 0)
        return
            "\(node.name) has \(name) = \(value). Put \(name) = \(wanted) under [mariadb] on all nodes. To apply it now, "
            + "run there: STOP SLAVE '\(ChannelSource.bridgeChannel)'; SET GLOBAL \(name) = \(wanted);"
    }

    /// The set-up never changes `wsrep_slave_threads`, because that also changes how a primary site behaves. (I22)
    private static func galeraLimit(at nodes: [Node]) -> String? {
        let names: [String] = nodes.filter { $0.seen.appliers.galeraThreads < threadsMin }.map(\.name)
        if names.isEmpty { return nil }
        return
            "wsrep_slave_threads is below \(threadsMin) on \(names.joined(separator: ", ")), which can slow a standby "
            + "site down. A higher value stays in effect after a switchover, so test your application with it. To apply "
            + "it, run there: SET GLOBAL wsrep_slave_threads = \(threads);"
    }
}
