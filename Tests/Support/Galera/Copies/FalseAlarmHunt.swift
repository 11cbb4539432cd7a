import ClusterCore
import Foundation
import MariaDBClient

/// Runs varied histories through a sound bridge. The row check must read their rows, and must report no difference. (I27)
public struct FalseAlarmHunt {
    private let seed: UInt64
    private let histories: [SchemaHistory]

    private static let rowImages: [String] = ["FULL", "MINIMAL", "NOBLOB"]

    /// - Parameter testFiles: How many of MariaDB's own test files make the histories; 0 for generated ones.
    public init(seed: UInt64, testFiles: Int) throws {
        self.seed = seed
        var generator: SchemaHistoryGenerator = SchemaHistoryGenerator(seed: seed)
        histories =
            try testFiles > 0
            ? SchemaHistory.fromMariaDBTests(count: testFiles, seed: seed)
            : (1...3).map { generator.history(of: "generated_\($0)") }
    }

    public func run() throws {
        let lab: BridgeLab = try BridgeLab(
            name: "false-alarms", nodes: 2, settings: ["galera": ["row_check = \"report\""]],
            serverOptions: ["wsrep_slave_threads=1"], timeouts: GaleraCluster.patient
        ) { _ in GaleraNode.Place(prefix: ["env", "TZ=America/New_York"]) }
        defer { lab.remove() }
        do { try run(lab) } catch {
            lab.printLogs()
            throw LabError("seed \(seed): \(error)")
        }
    }

    private func run(_ lab: BridgeLab) throws {
        try lab.start()
        let image: String = Self.rowImages[Int(seed % 3)]
        var remaining: [(session: SQLSession, statements: ArraySlice<String>)] = try histories.map { history in
            let session: SQLSession = try lab.a.nodes[0].administrator(readTimeout: .seconds(300))
            for statement in ["CREATE DATABASE `\(history.schema)`", "USE `\(history.schema)`"] {
                try session.query(statement)
            }
            // A replica cannot apply a sequence's row in another image.
            let hasSequence: Bool = (history.before + history.after).contains { $0.lowercased().contains("sequence") }
            if !hasSequence { try session.query("SET binlog_row_image = \(image)") }
            return (session, ArraySlice(history.before + history.after))
        }
        var count: Int = 0
        while remaining.contains(where: { !$0.statements.isEmpty }) {
            for index in remaining.indices { count += try step(&remaining[index].statements, remaining[index].session) }
            try waitUntilChecked(lab)
        }
        let rows: Double = try metrics(lab, "rows_total").min() ?? 0
        // The restart makes the agent read a window, and have the tables compared of which that proves nothing.
        try lab.requireNoRowDifferenceReported()
        lab.agentB.endAgent()
        try lab.agentB.start(.again)
        try waitUntilChecked(lab)
        guard rows > 0 else { throw LabError("no row was read back") }
        Lab.tell(
            "seed \(seed): no alarm after \(count) statements in \(histories.count) schemas, with \(image) images; \(Int(rows)) rows read"
        )
    }

    /// Runs DDL and the changes that follow it. More DDL would make their rows uncheckable.
    ///
    /// - Returns: How many statements succeeded.
    private func step(_ statements: inout ArraySlice<String>, _ session: SQLSession) throws -> Int {
        func isChange(_ statement: String) -> Bool {
            statement.lowercased().firstMatch(of: /^(set statement .* for )?(insert|update|delete|replace)/) != nil
        }
        let definitions: ArraySlice<String> = statements.prefix { !isChange($0) }
        let next: [String] = Array(definitions + statements.dropFirst(definitions.count).prefix(while: isChange))
        statements = statements.dropFirst(next.count)
        return try next.count { statement in
            do { try session.query(statement) } catch let error as SQLError where error.kind == .server { return false }
            return true
        }
    }

    private func waitUntilChecked(_ lab: BridgeLab) throws {
        try lab.waitUntilEqualPositions(from: lab.a)
        let now: Double = Date().timeIntervalSince1970
        _ = try Lab.eventually("all nodes are checked", within: .seconds(600), every: .milliseconds(200)) {
            let times: [Double] = try metrics(lab, "until_seconds")
            return try lab.rowDifferenceCount() > 0
                || times.count == lab.b.nodes.count && times.allSatisfy { $0 >= now }
        }
        try lab.requireNoRowDifferenceReported()
    }

    private func metrics(_ lab: BridgeLab, _ name: String) throws -> [Double] {
        try PrometheusText.parse(String(decoding: lab.agentB.http("GET", "/metrics").body, as: UTF8.self))
            .samples("wolfscale_row_check_\(name)").map(\.value)
    }
}
