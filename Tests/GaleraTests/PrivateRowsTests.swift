import ClusterCore
import DataTransfer
import Foundation
import LabSupport
import MariaDBClient
import MariaDBWire
import NIOCore
import Orphans
import Platform
import Testing

@testable import Galera

/// The agent's working files are private, and hold no rows in plain text.
@Suite final class PrivateRowsTests: Sendable {
    private let folder: String = NSTemporaryDirectory() + "rows-\(UUID())"
    private static let secret: String = "CARDNUMBER"

    init() throws { try DurableFile.makeDirectory(folder) }
    deinit { try? DurableFile.remove(folder) }

    private func expectHidden(atLeast bytes: Int) throws {
        let files: [OpenFile] = try OpenFile.all(in: folder)
        #expect(files.map(\.content.count).reduce(0, +) >= bytes)
        #expect(files.map(\.mode).allSatisfy { $0 == 0o600 })
        #expect(files.count { $0.contains(Self.secret) } == 0)
        #expect(try FileManager.default.contentsOfDirectory(atPath: folder) == [])
    }

    @Test func aSpoolIsEncrypted() throws {
        let spool: TransferSpoolFile = try TransferSpoolFile(in: folder)
        try spool.append(Array(Self.secret.utf8))
        try withExtendedLifetime(spool) { try expectHidden(atLeast: Self.secret.count) }
    }

    /// The rows exceed SQLite's cache.
    @Test func theRowsOfAResynchronisationAreEncrypted() async throws {
        let login: SQLConfiguration = try await SharedServer.schema("private_rows")
        try await BlockingThread.run("test") { [self] in
            let session: SQLSession = try SQLSession(login)
            try session.query("CREATE TABLE t (id INT PRIMARY KEY, v LONGTEXT)")
            try session.query("INSERT INTO t SELECT seq, REPEAT(\(value: Self.secret), 100000) FROM seq_1_to_4")
            let table: ResyncTable = try ResyncTable(TableName(schema: "private_rows", name: "t"), session)
            let scratch: ResyncScratchFile = try ResyncScratchFile(in: folder)
            let differences: RowDifferences = try RowDifferences(scratch)
            try table.forEachRow(in: ResyncBuckets(), session) { row in
                try differences.add(primary: row, of: table)
                try differences.add(own: row, of: table)
                try scratch.append(row.values[1] ?? [], to: "statements")
            }
            try expectHidden(atLeast: 1 << 20)
            #expect(try differences.countOrphans() == 4)
        }
    }

    @Test func aTemporaryBinlogIsEncrypted() throws {
        let column: RowImageColumnEncoder = .lossless(quotedName: "v", columnType: "text", octets: 0)
        let encoder = RowEventEncoder(table: TableName(schema: "shop", name: "t"), columns: [column], key: [])
        let row = RowEventEncoder.Images(before: nil, after: encoder.image(of: [Array(Self.secret.utf8)]))
        let events: ByteBuffer = encoder.transaction([row], as: GTID(domain: 1, server: 1, sequence: 1), at: 0)
        let file: [UInt8] = Array(buffer: BinlogFileBuilder.bytes(of: [events]))
        let binlog: TemporaryBinlog = TemporaryBinlog(in: folder)
        try binlog.write(file, number: 1)
        binlog.reset()
        for number in 1...2 { try binlog.write(file, number: number) }
        try expectHidden(atLeast: events.readableBytes)
        #expect(try DrillChanges(binlog, existing: []).rowChanges == 2)
    }
}
