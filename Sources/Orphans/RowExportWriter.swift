import APIModel
import ClusterCore
import Foundation
import MariaDBWire
import NIOCore
import Platform

/// Writes an export of rows that a comparison has found. No binlog has them, so their transactions and GTIDs are
/// artificial. All methods block on the disk.
package final class RowExportWriter {
    /// The raw value ends the name of the export.
    package enum Kind: String {
        case orphans = "-resync"
        /// Rows that may only be outdated. The export is not pending, so it is applied only if it is named.
        case replaced = "-replaced"
    }

    private let kind: Kind
    private let parent: String
    private let date: Date
    private let draft: OrphanExportFolder
    private let rowsPerTransaction: Int
    private var files: BinlogFileWriter
    private var sequence: UInt64
    private var encoder: RowEventEncoder?
    private var pending: (rows: [RowEventEncoder.Images], bytes: Int) = ([], 0)
    private var writtenBytes: UInt64 = 0

    /// Up to this many rows get a transaction each, so that a conflict holds back no other row.
    private static let transactionsMax: Int = 20_000
    private static let transactionBytesMax: Int = 1 << 20
    /// The free space that each byte of events needs: for the two text files, and to leave room for the log.
    private static let spaceFactor: UInt64 = 10
    private static let caution: String =
        "it holds rows that a resynchronisation or a repair replaced, which may only be outdated. Applying them can undo newer writes"

    /// - Parameter rows: About how many rows will be appended.
    package init(_ kind: Kind, rows: Int, in parent: String, at date: Date) throws {
        (self.kind, self.parent, self.date) = (kind, parent, date)
        draft = .draft(named: kind.rawValue, in: parent)
        rowsPerTransaction = rows / Self.transactionsMax + 1
        files = BinlogFileWriter(store: draft)
        // The primary remembers applied orphans by GTID and content, so a later export needs other numbers.
        sequence = UInt64(max(0, date.timeIntervalSince1970) * 1_000)
        if FileManager.default.fileExists(atPath: draft.directory) { try DurableFile.remove(draft.directory) }
    }

    // A draft that cannot be removed now is removed before the next export.
    deinit { try? FileManager.default.removeItem(atPath: draft.directory) }

    package func append(_ row: RowEventEncoder.Images, _ encoder: RowEventEncoder) throws {
        if encoder.table != self.encoder?.table || pending.rows.count >= rowsPerTransaction
            || pending.bytes >= Self.transactionBytesMax
        {
            try endTransaction()
            self.encoder = encoder
        }
        pending.rows.append(row)
        pending.bytes += (row.before?.count ?? 0) + (row.after?.count ?? 0)
    }

    /// Makes the export durable and visible; nil if it would be empty.
    ///
    /// - Parameter definitions: The text of `definitions.sql`.
    package func publish(definitions: String = "") throws -> OrphanExportFolder? {
        if encoder == nil, definitions.isEmpty { return nil }
        try endTransaction()
        try flush()
        if !definitions.isEmpty { try DurableFile.write(definitions, to: draft.directory + "/definitions.sql") }
        try OrphanExport.describe(draft)
        try draft.seal(shared: GTIDState(), at: date)
        if kind == .replaced { try draft.update { ($0.state, $0.caution) = (.discarded, Self.caution) } }
        let directory: String = OrphanExportFolder.newDirectory(in: parent, suffix: kind.rawValue, at: date)
        try DurableFile.move(draft.directory, to: directory)
        return OrphanExportFolder(directory: directory)
    }

    private func endTransaction() throws {
        guard let encoder, !pending.rows.isEmpty else { return }
        sequence += 1
        let time: UInt32 = UInt32(clamping: Int(date.timeIntervalSince1970))
        files.append(encoder.transaction(pending.rows, as: GTID(domain: 0, server: 0, sequence: sequence), at: time))
        pending = ([], 0)
        if files.pendingBytes >= 4 * Self.transactionBytesMax { try flush() }
    }

    private func flush() throws {
        try DurableFile.makeDirectory(draft.directory)
        writtenBytes += UInt64(files.pendingBytes)
        guard try DiskSpace(of: parent).availableBytes > writtenBytes * Self.spaceFactor else {
            throw AgentError("\(parent) has too little free space for the rows that would be replaced; free some there")
        }
        try files.flush()
    }
}
