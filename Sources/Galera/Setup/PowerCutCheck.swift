import Platform

/// Tells what the nodes' sync settings can lose when their whole site loses power.
enum PowerCutCheck {
    /// Returns one finding for each combination of settings that some node has.
    static func findings(_ nodes: [SurveyedNode]) -> [DiagnosticCheck] {
        Dictionary(grouping: nodes, by: SyncSettings.init).map { settings, nodes in
            settings.finding(on: nodes.map(\.name).joined(separator: ", "))
        }.sorted { $0.message < $1.message }
    }

    private struct SyncSettings: Hashable {
        let binlog: String
        let engine: String

        init(_ node: SurveyedNode) {
            binlog = node.settings["sync_binlog"] ?? "0"
            engine = node.settings["innodb_flush_log_at_trx_commit"] ?? "1"
        }

        private var syncsBinlog: Bool { binlog == "1" }
        private var syncsEngine: Bool { engine == "1" || engine == "3" }

        func finding(on nodes: String) -> DiagnosticCheck {
            let text: String =
                "\(nodes): with sync_binlog=\(binlog) and innodb_flush_log_at_trx_commit=\(engine), a power cut of the "
                + "whole site \(loss)"
            if syncsBinlog, syncsEngine { return DiagnosticCheck("sync_binlog", .ok, text) }
            return DiagnosticCheck(
                "sync_binlog", .warning,
                "\(text). Recommended, although commits then wait for the disk: SET GLOBAL sync_binlog=1, "
                    + "innodb_flush_log_at_trx_commit=1, and put both under [mariadb]")
        }

        private var loss: String {
            let unshipped: String =
                "except what has reached the agent's log, and the standby site usually has to resynchronise"
            return switch (syncsBinlog, syncsEngine) {
            case (true, true): "loses no commit"
            case (true, false):
                "takes about a second of commits from InnoDB, which the agent has to restore from the binlog"
            case (false, true): "can lose the last commit, \(unshipped)"
            case (false, false): "can lose about a second of commits, \(unshipped)"
            }
        }
    }
}
