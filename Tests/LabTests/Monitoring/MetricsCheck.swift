import Foundation
import LabSupport
import Testing

/// What docs/reference/metrics.md says, and what a node gives.
enum MetricsCheck {
    /// The names of the metrics that the page describes. A row without a description does not count.
    static func documented() throws -> Set<String> {
        let file = URL(filePath: Lab.repository + "/docs/reference/metrics.md")
        let page: String = try String(contentsOf: file, encoding: .utf8)
        let rows = page.matches(of: /\n\| `((?:wolfscale|process)_\w+)` \|[^|\n]+\|[^|\n]+\| [^|\s]/)
        return Set(rows.map { String($0.1) })
    }

    static func text(_ node: LabNode) throws -> String {
        let answer = try node.http("GET", "/metrics")
        guard answer.status == 200 else { throw LabError("/metrics: \(answer.status)") }
        return String(decoding: answer.body, as: UTF8.self)
    }

    static func read(_ node: LabNode) throws -> PrometheusText.Metrics { try PrometheusText.parse(text(node)) }

    /// - Parameter name: The metric's name, with its labels if it has any.
    static func wait(for name: String, at node: LabNode, until isRight: (Double) -> Bool) throws {
        try Lab.eventually("\(name) of \(node.id) is right") {
            let lines = String(decoding: try node.http("GET", "/metrics").body, as: UTF8.self).split(separator: "\n")
            return lines.contains {
                $0.hasPrefix(name + " ") && Double($0.dropFirst(name.count + 1)).map(isRight) == true
            }
        }
    }

    /// The number of Galera nodes that have this verdict.
    static func nodes(_ verdict: String, at agent: LabNode) throws -> Int {
        try read(agent).samples("wolfscale_galera_verdict").count { $0.labels["verdict"] == verdict && $0.value == 1 }
    }

    /// Every name there is stands in the table, and every name of the table is there but for those that begin as given.
    static func requireTable(_ metrics: PrometheusText.Metrics, without prefixes: [String]) throws {
        let documented = try documented()
        let found = Set(metrics.types.keys)
        #expect(found.subtracting(documented).isEmpty, "not documented, or without a description")
        let missing = documented.subtracting(found).filter { name in !prefixes.contains { name.hasPrefix($0) } }
        #expect(missing.isEmpty, "documented, and not there")
    }
}
