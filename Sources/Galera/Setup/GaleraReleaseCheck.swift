import Platform
import Probes

/// Names what a Galera cluster cannot apply because of its MariaDB release.
enum GaleraReleaseCheck {
    /// The bridge's own channel avoids MDEV-38260, but a native one does not. The channel's node never hangs.
    static func findings(_ nodes: [SurveyedNode]) -> [DiagnosticCheck] {
        let nodes: [SurveyedNode] = nodes.filter { !$0.seen.isOrdinaryServer }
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
}
