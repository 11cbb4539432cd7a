import ClusterCore
import Foundation
import MariaDBWire
import Platform
import ReplicatedLog

/// Finds a statement in the log, so that an administrator can restore to the point just before it.
struct WALStatementSearch {
    private let words: [String]
    /// The search words for row events, which have no SQL text: `DELETE FROM orders WHERE …` becomes `DELETE orders`.
    private let rowWords: [String]
    private let isDelayed: Bool

    init(_ text: String, isDelayed: Bool = false) throws(CLIError) {
        self.isDelayed = isDelayed
        words = Self.words(text)
        rowWords = Self.rowWords(words)
        if words.isEmpty { throw CLIError("--find takes words of a statement, as 'DROP TABLE orders'") }
    }

    func run(_ inspector: LogInspector, json: Bool) throws {
        var previous: GTID?
        var current: GTID?
        var summary: ReadableTransactionSummary = ReadableTransactionSummary()
        var count: Int = 0
        var gaps: Gaps = Gaps()
        let segments: [LogInspector.SegmentReport] = try inspector.visitBatches { batch in
            guard let entries = try? batch.entries() else {
                return gaps.add("the batch at LSN \(batch.first) is damaged")
            }
            for (index, entry) in entries.enumerated() {
                guard let gtid = entry.gtid else { continue }
                if entry.kind == .transaction || entry.part == .first { summary = ReadableTransactionSummary() }
                // The fragments of a large transaction all have its GTID.
                if gtid != current { previous = exchange(&current, with: gtid) }
                for line in summary.lines(of: entry.body) {
                    switch line {
                    case .unreadable(let content): gaps.add("\(gtid) has \(content)")
                    case .change(let text):
                        guard isMatch(text) else { continue }
                        count += 1
                        try show(
                            text, gtid, at: batch.first + index, timeMs: batch.header.appendedMs ?? entry.eventTimeMs,
                            after: previous, json: json)
                    }
                }
            }
        }
        for segment in segments { if let damage = segment.damage { gaps.add("\(segment.path): \(damage)") } }
        if !json, count == 0 { print("nothing in this node's log has these words") }
        fflush(nil)
        if let warning = gaps.warning { printError(warning) }
        if !json, count > 0 {
            printError("To restore one table and leave all others as they are, add --table DATABASE.TABLE.")
        }
    }

    /// The parts of the log that could not be searched.
    private struct Gaps {
        private var first: [String] = []
        private var count: Int = 0

        private static let listedMax: Int = 10

        mutating func add(_ gap: String) {
            count += 1
            if count <= Self.listedMax { first.append(gap) }
        }

        var warning: String? {
            if first.isEmpty { return nil }
            let more: [String] = count > first.count ? ["and \(count - first.count) more"] : []
            return (["warning: the statement may also be in a part of the log that cannot be searched:"] + first + more)
                .joinedAsLines(indent: "  ")
        }
    }

    private func show(_ line: String, _ gtid: GTID, at lsn: LSN, timeMs: UInt64?, after previous: GTID?, json: Bool)
        throws
    {
        let date = timeMs.map { Date(timeIntervalSince1970: Double($0) / 1_000) }
        let time = date?.formatted(.iso8601) ?? "?"
        if json {
            let fields = [
                "time": time, "gtid": "\(gtid)", "lsn": "\(lsn)", "previous_gtid": previous?.description,
                "statement": line,
            ]
            return try fields.printAsJSON()
        }
        print("\(time)  \(gtid)  \(line.prefix(200))")
        if isDelayed { print("  to stop this member before it: wolfscale delay forward --before \(gtid)") }
        if let previous { print("  the moment before it: wolfscale restore --to-gtid \(previous)") }
    }

    /// Whether the search words occur in `line` in order. A table also matches without its schema, in either.
    func isMatch(_ line: String) -> Bool {
        let found = Self.words(line)
        return Self.occur(words, in: found) || !rowWords.isEmpty && Self.occur(rowWords, in: found)
    }

    private static func occur(_ words: [String], in found: [String]) -> Bool {
        var wanted = words[...]
        for word in found {
            guard let next = wanted.first else { break }
            if word == next || word.hasSuffix("." + next) || next.hasSuffix("." + word) { wanted.removeFirst() }
        }
        return wanted.isEmpty
    }

    private static func rowWords(_ words: [String]) -> [String] {
        guard let verb = words.first, ["insert", "replace", "update", "delete"].contains(verb) else { return [] }
        let names = words.dropFirst().prefix { !["set", "where", "values", "value", "select"].contains($0) }
        let table = names.filter { !["from", "into", "ignore", "low_priority", "quick", "delayed"].contains($0) }
        // A REPLACE is logged as the row changes that it made, so only its table is matched.
        return table.prefix(1).isEmpty ? [] : (verb == "replace" ? [] : [verb]) + table.prefix(1)
    }

    /// The words of a statement, with one spelling for `SCHEMA` and `DATABASE`, and for `TRUNCATE [TABLE]`.
    private static func words(_ text: String) -> [String] {
        let parts: [Substring] = text.lowercased().filter { $0 != "`" }.split {
            !($0.isLetter || $0.isNumber || "._$@".contains($0))
        }
        var words: [String] = []
        for part in parts where part != "table" || words.last != "truncate" {
            words.append(part == "schema" ? "database" : String(part))
        }
        return words
    }
}
