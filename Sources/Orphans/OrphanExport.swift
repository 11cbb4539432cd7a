import ClusterCore
import Foundation
import MariaDBWire
import NIOCore
import Platform
import ReplicatedLog

/// Where transactions were put that one node had and the cluster has not.
package struct OrphanExport: Sendable, Codable {
    package var directory: String
    /// The transactions that were found, as far as they are known by name.
    package var gtids: String
    package var count: Int
    /// RFC 3339, UTC.
    package var exportedAt: String

    package init(directory: String, gtids: String, count: Int, exportedAt: String) {
        self.directory = directory
        self.gtids = gtids
        self.count = count
        self.exportedAt = exportedAt
    }
}

extension OrphanExport {
    /// The last transaction of an export, as `mariadb-binlog` has named it; empty if there is no text.
    package static func lastGTIDs(in directory: String) -> [GTID] {
        guard
            let text = try? Data(contentsOf: URL(fileURLWithPath: directory + "/orphans.sql"), options: .alwaysMapped),
            let mark = text.range(of: Data("\tGTID ".utf8), options: .backwards)
        else { return [] }
        let name = text[mark.upperBound...].prefix { $0 > UInt8(ascii: " ") }
        return GTID(String(decoding: name, as: UTF8.self)).map { [$0] } ?? []
    }

    private static let fileBytesMax = 16 << 20

    /// Writes what this node's log holds from `first` on, as binary log files and as text.
    package static func write(_ log: Log, from first: LSN, to directory: String) throws -> OrphanExport {
        try DurableFile.makeDirectory(directory)
        var files: [String] = []
        var gtids: [GTID] = []
        var next = first
        var pending: [ByteBuffer] = []
        func writeFile() throws {
            let number = "\(files.count + 1)"
            let file = "\(directory)/binlog." + String(repeating: "0", count: max(0, 6 - number.count)) + number
            try DurableFile.write(Array(buffer: BinlogFile.bytes(of: pending)), to: file)
            files.append(file)
            pending = []
        }
        while next <= log.last {
            let batches = try log.read(from: next, bytesMax: fileBytesMax)
            guard let last = batches.last?.last else { break }
            next = last.next
            let entries = try batches.filter { $0.kind != .noOp && $0.kind != .membership }.flatMap { try $0.entries() }
            if entries.isEmpty { continue }
            // Those of a large transaction have the same GTID.
            for gtid in entries.compactMap(\.gtid) where gtids.last != gtid { gtids.append(gtid) }
            pending += entries.map(\.body)
            // A fragment may end inside an event, where a file must not end.
            if entries.last?.part != .first, entries.last?.part != .middle { try writeFile() }
        }
        if !pending.isEmpty { try writeFile() }
        // A witness has no program that could write them as text.
        if !files.isEmpty {
            try? OrphanExport.describe(files, in: directory)
            try OrphanFolder(directory: directory).seal(shared: GTIDState())
        }
        let listed = gtids.prefix(100).map(\.description).joined(separator: ",") + (gtids.count > 100 ? ",…" : "")
        return OrphanExport(
            directory: directory, gtids: listed, count: gtids.count, exportedAt: Date().formatted(.iso8601))
    }
}

extension OrphanExport {
    /// Decodes binlog files into the two SQL files of an export.
    package static func describe(_ binlogs: [String], after position: String = "", in directory: String) throws {
        let tool = try ServerProgram.require("mariadb-binlog")
        // Strict, it fails when nothing comes after the position.
        let start = position.isEmpty ? [] : ["--skip-gtid-strict-mode", "--start-position=\(position)"]
        try ServerProgram.run(
            tool, ["--no-defaults", "--base64-output=decode-rows", "--verbose"] + start + binlogs,
            output: directory + "/orphans.sql")
        try ServerProgram.run(tool, ["--no-defaults"] + start + binlogs, output: directory + "/orphans.replay.sql")
    }

}
