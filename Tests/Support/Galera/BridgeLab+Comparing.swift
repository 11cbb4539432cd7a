import Foundation
import MariaDBClient

/// Whether both clusters hold the same.
extension BridgeLab {
    /// Waits until every running node of both clusters has all that the first node of `source` has.
    ///
    /// - Parameter limit: For so long nothing may move; a backlog takes the time that it takes.
    public func waitUntilEqualPositions(from source: GaleraCluster, within limit: Duration = .seconds(120)) throws {
        var furthest = 0
        while true {
            let before = furthest
            do {
                try Lab.eventually(
                    "every node holds what \(source.name) wrote", within: limit, every: .milliseconds(100)
                ) {
                    let wanted = domains(try source.position(try source.anyNode()))
                    var lag: LabError?
                    var sum = 0
                    for node in clusters.flatMap(\.nodes) where node.isRunning {
                        let held = domains(try (node.name.hasPrefix("a") ? a : b).position(node))
                        sum += held.values.reduce(0, +)
                        // A state transfer drops the other site's domain from a node's binary log until that site writes again.
                        for (domain, sequence) in wanted
                        where (held[domain] ?? (domain == source.domain ? 0 : sequence)) < sequence {
                            lag = LabError("\(node.name) is at \(held), wanted \(wanted)")
                        }
                    }
                    furthest = max(furthest, sum)
                    if let lag { throw lag }
                    return true
                }
                return
            } catch { if furthest <= before { throw error } }
        }
    }

    /// Domain → sequence, without the nodes' own domains.
    private func domains(_ position: String) -> [Int: Int] {
        var domains: [Int: Int] = [:]
        for gtid in position.split(separator: ",") {
            let parts = gtid.split(separator: "-").compactMap { Int($0.trimmingCharacters(in: .whitespaces)) }
            if parts.count == 3, parts[0] < 100 { domains[parts[0]] = parts[2] }
        }
        guard a.existing != nil else { return domains }
        // Before a cluster had `wsrep_gtid_mode`, each node numbered the transactions differently.
        return domains.filter { clusters.map(\.domain).contains($0.key) }
    }

    /// Compares every table of the application's schema row by row on all running nodes.
    ///
    /// - Returns: the number of rows compared on each.
    @discardableResult
    public func requireEqual() throws -> Int {
        var first: (node: GaleraNode, tables: [String: TableContent])?
        for node in clusters.flatMap(\.nodes) where node.isRunning {
            let session = try node.administrator()
            defer { session.close() }
            var tables: [String: TableContent] = [:]
            for name in try Self.tableNames(session) {
                var content = TableContent()
                try Self.eachRow(of: name, session) { content.add($0) }
                tables[name] = content
            }
            guard let known = first else {
                first = (node, tables)
                continue
            }
            guard Set(known.tables.keys) == Set(tables.keys) else {
                throw LabError(
                    "\(node.name) has the tables \(tables.keys.sorted()), \(known.node.name) \(known.tables.keys.sorted())"
                )
            }
            for (table, content) in known.tables where tables[table] != content {
                throw try difference(in: table, known.node, node)
            }
        }
        return first?.tables.values.reduce(0) { $0 + $1.rows } ?? 0
    }

    /// How many differences the row checks of the running agents have confirmed since those agents started.
    func rowDifferenceCount() throws -> Int {
        try siteAgents.filter(\.agentIsRunning).flatMap { agent in
            try PrometheusText.parse(String(decoding: agent.http("GET", "/metrics").body, as: UTF8.self))
                .samples("wolfscale_row_check_differences_total")
        }.reduce(0) { $0 + Int($1.value) }
    }

    /// Throws if the row check has reported a difference. Call this in a run that does nothing to make rows differ.
    public func requireNoRowDifferenceReported() throws {
        let count: Int = try max(rowDifferenceCount(), differencesLogged)
        guard count == 0 else {
            throw LabError("the row check has reported \(count) differences; see the agents' logs")
        }
    }

    /// So many rows, and a sum over them that does not depend on their order.
    private struct TableContent: Equatable {
        var rows = 0
        private var sum = 0

        mutating func add(_ row: String) {
            rows += 1
            sum &+= row.hashValue
        }
    }

    private static func tableNames(_ session: SQLSession) throws -> [String] {
        try session.query(
            "SELECT TABLE_NAME FROM information_schema.TABLES WHERE TABLE_SCHEMA = '\(LabNode.schema)' AND TABLE_TYPE = 'BASE TABLE'"
        ).rows.compactMap { $0[0] }
    }

    private static func eachRow(of table: String, _ session: SQLSession, _ body: (String) -> Void) throws {
        // The sites may have different time zones.
        try session.query("SET SESSION time_zone = '+00:00'")
        try session.stream("SELECT * FROM \(identifier: LabNode.schema).\(identifier: table)") { row in
            body((0..<row.count).map { row.bytes($0).map(text) ?? "NULL" }.joined(separator: "|"))
        }
    }

    /// Binary values become base64. Decoding them as UTF-8 would hide differences.
    private static func text(_ value: UnsafeRawBufferPointer) -> String {
        String(validating: value, as: UTF8.self) ?? Data(value).base64EncodedString()
    }

    private func difference(in table: String, _ one: GaleraNode, _ other: GaleraNode) throws -> LabError {
        let rows = try [one, other].map { node in
            let session = try node.administrator()
            defer { session.close() }
            var rows: Set<String> = []
            try Self.eachRow(of: table, session) { row in
                var text: String = row
                while !rows.insert(text).inserted { text += " (again)" }
            }
            return rows
        }
        return LabError(
            "\(table): \(one.name) has \(rows[0].count) rows and \(other.name) \(rows[1].count); only at \(one.name): "
                + "\(rows[0].subtracting(rows[1]).sorted().prefix(5)); only at \(other.name): "
                + "\(rows[1].subtracting(rows[0]).sorted().prefix(5))")
    }
}
