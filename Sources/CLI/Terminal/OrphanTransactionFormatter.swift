import APIModel
import ClusterCore
import Foundation
import Platform

enum OrphanTransactionFormatter {
    static func render(_ exports: [OrphanExportSummary]) -> String {
        if exports.isEmpty { return "there are no orphans here" }
        var table = TextTable(["EXPORT", "STATE", "TRANSACTIONS", "FOLDER"], rightAligned: [2])
        for export in exports {
            table.add([
                export.name, export.state.rawValue, export.transactions.map { "\($0)" } ?? "?", export.directory,
            ])
        }
        let notes = exports.compactMap { export in export.obstacle.map { "\(export.name) cannot be applied: \($0)" } }
        let cautions: [String] = Dictionary(grouping: exports, by: \.caution).compactMap { caution, group in
            caution.map { "\(group.map(\.name).joined(separator: ", ")): \($0)" }
        }.sorted()
        return ([table.render()] + notes + cautions).joined(separator: "\n")
    }

    static func render(_ transaction: DisplayedTransaction) -> String {
        var lines = ["\(transaction.gtid)  \(transaction.time) UTC"]
        lines += transaction.statements.map { "  statement: \($0)" }
        lines += transaction.changes.flatMap { Self.lines(of: $0) }
        if transaction.omitted > 0 { lines.append("  and \(transaction.omitted) more changes") }
        if let problem = transaction.problem { lines.append("  not decoded: \(problem)") }
        return lines.joined(separator: "\n")
    }

    static func render(_ report: OrphanResolutionReport, wasDiscarded: Bool) -> String {
        var lines = report.unapplied.flatMap { Self.lines(of: $0) }
        let unapplied = report.conflicts + report.unsupported
        if unapplied > report.unapplied.count { lines.append("and \(unapplied - report.unapplied.count) more") }
        let would = report.dryRun ? "would be " : ""
        lines.append(
            wasDiscarded
                ? "\(report.name): \(would)discarded; the export is kept"
                : "\(report.name): \(report.applied) \(would)applied, \(report.alreadyApplied) applied before, "
                    + "\(report.conflicts) in conflict, \(report.unsupported) unsupported")
        if lines.contains(where: { $0.contains("conflict: error 1452") }) {
            lines.append(
                "Error 1452 means that a foreign key's parent row is missing at the primary. If another export has "
                    + "that row, apply that export, and then run `wolfscale orphans apply \(report.name)` again.")
        }
        if unapplied > 0, !report.dryRun {
            lines.append(
                "Enter what you still need at the primary, then run `wolfscale orphans discard \(report.name)`.")
        }
        if let reason = report.reloadReason {
            lines.append("This site cannot rejoin as it is: \(reason). Run `wolfscale repair`.")
        } else if report.rejoins == true {
            lines.append(
                report.dryRun
                    ? "This site would undo its orphans and rejoin."
                    : "This site has undone its orphans and rejoins; see `wolfscale status`.")
        }
        return lines.joined(separator: "\n")
    }

    static func render(_ conflict: BridgeApplyConflict) -> String {
        var lines = ["The applier on \(conflict.node) stopped: \(conflict.error)"]
        if let transaction = conflict.transaction { lines += ["", render(transaction)] }
        if let outcome = conflict.conflict { lines += [""] + Self.lines(of: outcome) }
        return lines.joined(separator: "\n")
    }

    static func lines(of outcome: OrphanApplyOutcome) -> [String] {
        ["\(outcome.gtid)  \(outcome.result.rawValue): \(outcome.reason ?? "")"]
            + (outcome.change.map { lines(of: $0) } ?? [])
    }

    private static func lines(of change: DisplayedRowChange) -> [String] {
        let verb = change.before == nil ? "INSERT" : change.after == nil ? "DELETE" : "UPDATE"
        let rows = [("before: ", change.before), ("after:  ", change.after), ("current:", change.current)]
        return ["  \(verb) \(change.table)"]
            + rows.compactMap { label, values in
                values.map { "    \(label) " + zip(change.columns, $0).map { "\($0)=\($1)" }.joined(separator: ", ") }
            }
    }
}
