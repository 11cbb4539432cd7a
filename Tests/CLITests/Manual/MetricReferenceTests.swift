import Foundation
import Testing

/// The rows of docs/reference/metrics.md. `MetricsCheck` compares their names with what running agents report.
@Suite struct MetricReferenceTests {
    @Test func everyMetricHasATypeAndADescription() throws {
        let lines: [String] = try ManualPages.read("docs/reference/metrics.md").components(separatedBy: "\n")
        let rows: [String] = lines.filter { $0.hasPrefix("| `wolfscale_") || $0.hasPrefix("| `process_") }
        #expect(rows.count > 100)
        let types: [String] = ["counter", "gauge", "histogram"]
        for row in rows {
            let cells: [String] = row.split(separator: "|").map { $0.trimmingCharacters(in: .whitespaces) }
            try #require(cells.count == 4, "expected a name, a type, labels and a description: \(row)")
            #expect(types.contains(cells[1]), "unknown type: \(row)")
            // A word or two, such as "bridge", describe nothing.
            let words: Int = cells[3].split(separator: " ").count
            #expect(words >= 3, "no description: \(row)")
        }
    }
}
