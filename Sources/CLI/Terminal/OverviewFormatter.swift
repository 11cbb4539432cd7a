import APIModel
import Foundation
import Platform

enum OverviewFormatter {
    static func render(_ overview: ClusterOverview) -> String {
        var rows: [(label: String, text: String)] = [
            ("Writes", overview.writes), ("At risk", overview.atRisk), ("Takeover", overview.takeover),
            ("Restorable", overview.restorable),
        ]
        if let checked = overview.checked { rows.append(("Checked", checked)) }
        if let cause = overview.cause {
            rows += [("Cause", "\(cause.member): \(cause.reason)"), ("Next step", cause.nextStep)]
        }
        return rows.map { $0.label.padding(toLength: 12, withPad: " ", startingAt: 0) + $0.text }.joined(
            separator: "\n")
    }
}
