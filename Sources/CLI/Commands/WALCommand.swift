import APIModel
import ArgumentParser
import ClusterCore
import Config
import Foundation
import Platform
import ReplicatedLog

struct WALCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "wal", abstract: "Inspect this node's write-ahead log.", subcommands: [Inspect.self])

    struct Inspect: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "inspect", abstract: "List the log's segments, or its batches, and check every checksum.",
            discussion: "Reads only; the agent may run meanwhile. Exits with 1 when something is damaged.")

        @OptionGroup var options: ConfigFileOption
        @Flag(help: "List every batch, not only the segments.") var batches = false
        @Option(
            help: ArgumentHelp("List the statements with these words, with their time and GTID.", valueName: "words"))
        var find: String?
        @Flag(help: "Print one JSON object per line.") var json = false

        func run() async throws {
            let configuration = try options.load()
            let directory = configuration.node.dataDirectory + "/wal"
            guard FileManager.default.fileExists(atPath: directory) else {
                throw CLIError(
                    """
                    \(directory) does not exist: this node has not been started yet. If it has, check node.data_dir, \
                    or --config
                    """)
            }
            let cipher = try KeyRing(configuration).logCipher()
            let inspector = LogInspector(directory: directory, cipher: cipher)
            if let find {
                return try WALStatementSearch(find, isDelayed: configuration.replication.delaySeconds > 0).run(
                    inspector, json: json)
            }
            var table = TextTable(
                ["FIRST", "LAST", "TERM", "KIND", "ENTRIES", "BYTES", "GTIDS"], rightAligned: [0, 1, 2, 4, 5])
            let segments = try inspector.visitBatches { batch in
                guard batches else { return }
                guard json else { return table.add(row(batch.header)) }
                try WALBatchLine(batch.header).printAsJSON(keys: .convertToSnakeCase)
            }
            if batches, !json { print(table.render() + "\n") }
            try show(segments)
            if segments.contains(where: { $0.damage != nil }) { throw ExitCode.failure }
        }

        private func row(_ header: LogBatchHeader) -> [String] {
            [
                "\(header.first)", "\(header.last)", "\(header.term)", "\(header.kind)", "\(header.count)",
                "\(header.batchBytes)", header.gtidText,
            ]
        }

        private func show(_ segments: [LogInspector.SegmentReport]) throws {
            if json {
                for segment in segments { try WALSegmentLine(segment).printAsJSON(keys: .convertToSnakeCase) }
                return
            }
            var table = TextTable(
                ["SEGMENT", "FIRST", "LAST", "BATCHES", "ENTRIES", "USED", "FILE", "DAMAGE"],
                rightAligned: [1, 2, 3, 4, 5, 6])
            for segment in segments {
                table.add([
                    (segment.path as NSString).lastPathComponent, "\(segment.first)",
                    segment.last.map { "\($0)" } ?? "-",
                    "\(segment.batches)", "\(segment.entries)", "\(segment.usedBytes)", "\(segment.fileBytes)",
                    segment.damage ?? "-",
                ])
            }
            print(table.render())
        }
    }
}

extension LogInspector {
    /// Inspects the log, and throws the first error of `visit`.
    func visitBatches(_ visit: (LogBatch) throws -> Void) throws -> [SegmentReport] {
        var outcome: Result<Void, any Error> = .success(())
        let segments: [SegmentReport] = try inspect { _, batch in
            if case .success = outcome { outcome = Result { try visit(batch) } }
        }
        try outcome.get()
        return segments
    }
}

extension LogBatchHeader {
    fileprivate var gtidText: String {
        gtidRanges.map { range in
            let first = "\(range.domain)-\(range.server)-\(range.first)"
            return range.first == range.last ? first : "\(first)…\(range.last)"
        }.joined(separator: ",")
    }
}

/// A batch in the output of `wal inspect --json`.
private struct WALBatchLine: Encodable {
    let firstLSN: LSN
    let lastLSN: LSN
    let term: Term
    let kind: String
    let entries: Int
    let bytes: Int
    let gtids: String

    init(_ header: LogBatchHeader) {
        (firstLSN, lastLSN, term, kind) = (header.first, header.last, header.term, "\(header.kind)")
        (entries, bytes, gtids) = (Int(header.count), Int(header.batchBytes), header.gtidText)
    }
}

/// A segment in the output of `wal inspect --json`.
struct WALSegmentLine: Encodable {
    let segment: String
    let firstLSN: LSN
    @ExplicitJSONNull var lastLSN: LSN?
    let batches: Int
    let entries: Int
    let usedBytes: UInt64
    let fileBytes: UInt64
    @ExplicitJSONNull var damage: String?

    init(_ report: LogInspector.SegmentReport) {
        (segment, firstLSN, batches, entries) = (report.path, report.first, report.batches, report.entries)
        (usedBytes, fileBytes) = (report.usedBytes, report.fileBytes)
        lastLSN = report.last
        damage = report.damage
    }
}
