import Platform
import Probes

/// Names what a Galera cluster cannot apply because of its MariaDB release, or because of streaming replication.
enum GaleraReleaseCheck {
    static func findings(_ nodes: [SurveyedNode]) -> [DiagnosticCheck] {
        let nodes: [SurveyedNode] = nodes.filter { !$0.seen.isOrdinaryServer }
        return applierHang(nodes) + streaming(nodes)
    }

    /// The bridge's own channel avoids MDEV-38260, but a native one does not. The channel's node never hangs.
    private static func applierHang(_ nodes: [SurveyedNode]) -> [DiagnosticCheck] {
        let versions: [ServerVersion] = nodes.compactMap { ServerVersion($0.settings["version"] ?? "") }
        guard nodes.count > 1, let version = versions.filter({ $0.applierHangFix != nil }).min(),
            let fix = version.applierHangFix
        else { return [] }
        let fault: String =
            "in MariaDB \(version), NEXTVAL, SETVAL or CREATE TABLE … SELECT from a native replica channel hangs the "
            + "cluster's other nodes once wsrep_gtid_mode is ON, as a bridge needs it (MDEV-38260). The bridge's own "
            + "channel is not affected"
        guard let channel = nodes.topology.channels.first else {
            let advice: String =
                "Upgrade to \(fix) before you add a native channel, or run `wolfscale bridge adopt --from`"
            return [DiagnosticCheck("release", .ok, "\(fault). \(advice)")]
        }
        let advice: String = "Upgrade to \(fix), or keep those statements off the source of \(channel)"
        return [DiagnosticCheck("release", .warning, "\(fault). \(advice)")]
    }

    private static func streaming(_ nodes: [SurveyedNode]) -> [DiagnosticCheck] {
        guard let node = nodes.first(where: { $0.settings["wsrep_trx_fragment_size"] ?? "0" != "0" }) else { return [] }
        let text: String =
            "\(node.name) uses streaming replication, but the bridge applies each transaction in one piece. As a standby, "
            + "this site stops at a transaction that exceeds its wsrep_max_ws_size (\(node.seen.writeSetBytesMax) bytes). "
            + "Keep transactions below that size. In either role, it loses its other nodes at a CREATE TABLE … SELECT, so "
            + "use CREATE TABLE and INSERT … SELECT instead"
        return [DiagnosticCheck("streaming", .warning, text)]
    }
}
