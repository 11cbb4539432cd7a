import Foundation
import LabSupport
import Logging
import NIOPosix
import Platform
import Testing

@testable import MariaDBServer

@Suite struct ErrorLogTests {
    private static let corrupt = "2026-12-28  7:42:43 5 [ERROR] InnoDB: File './shop/note#P#p1.ibd' is corrupted"

    private func object(_ message: String) -> String? {
        guard case .damage(let file)? = ErrorLogTailer.hint(in: "2026-12-28  7:42:43 5 " + message) else { return nil }
        return file
    }

    @Test func aHintNamesItsFile() {
        #expect(
            object(
                "[ERROR] InnoDB: Failed to read page 12 from file './test/n.ibd': Page read from tablespace is corrupted."
            ) == "./test/n.ibd")
        #expect(
            object("[ERROR] InnoDB: Could not find a valid tablespace file for test/gone. Please refer to it")
                == "test/gone.")
    }

    @Test func onlyABinlogThatWasClosedAfterAnErrorConfirmsTheHint() async throws {
        try await MariaDBServer.withServer(id: 1) { server in
            let (data, copy) = (try await server.sql("SELECT @@datadir")[0][0], try Lab.makeFolder("binlog-end"))
            defer { try? FileManager.default.removeItem(atPath: copy) }
            let binlog = BinlogDirectory(
                directory: copy, threads: NIOThreadPool.singleton, logger: Logger(label: "test"))
            try await server.sql("FLUSH BINARY LOGS")
            let names = try await server.sql("SHOW BINARY LOGS").suffix(2).map { $0[0] }
            // A server that cannot create its next file leaves the earlier one as the last.
            try FileManager.default.copyItem(atPath: data + names[0], toPath: copy + "/binlog.000001")
            #expect(await binlog.mayHaveClosedAfterError())
            try FileManager.default.copyItem(atPath: data + names[1], toPath: copy + "/binlog.000002")
            #expect(await !binlog.mayHaveClosedAfterError())
        }
    }

    @Test func aDefinitionIsDamagedOnlyIfItsFileShowsIt() throws {
        let name = "\(UUID()).frm"
        let line = "5 [ERROR] mariadbd: Incorrect information in file: '\(name)'"
        #expect(ErrorLogTailer.hint(in: line) == .unloadedDefinition(file: name))
        let (files, path) = (UnsyncedSchemaFiles(in: NSTemporaryDirectory()), NSTemporaryDirectory() + "/" + name)
        defer { unlink(path) }
        try Data([0xFE, 0x01, 0x0A]).write(to: URL(fileURLWithPath: path))
        #expect(files.damage(ofDefinition: name) == nil)
        try Data(count: 512).write(to: URL(fileURLWithPath: path))
        #expect(files.damage(ofDefinition: name) != nil)
    }

    @Test func aPartitionFileIsRemovedOnlyIfItsTableHasNoDefinition() throws {
        let data = try Lab.makeFolder("leftovers")
        defer { try? FileManager.default.removeItem(atPath: data) }
        let kept = ["#sql-alter-1-2.frm", "#sql-alter-1-2.par", "db.opt", "p#P#a.ibd", "t.frm", "t.par"]
        let leftovers = ["#sql-alter-1-4.par", "p.par"]
        try FileManager.default.createDirectory(atPath: data + "/shop", withIntermediateDirectories: true)
        try Lab.run("touch", (kept + leftovers).map { "\(data)/shop/\($0)" })
        let removed = try UnsyncedSchemaFiles(in: data).removeLeftoverPartitionFiles()
        #expect(removed.sorted() == leftovers.map { "shop/" + $0 })
        #expect(try FileManager.default.contentsOfDirectory(atPath: data + "/shop").sorted() == kept)
    }

    @Test func aDatabaseOfWhichOnlyTheDirectoryExistsIsDamaged() throws {
        let data = try Lab.makeFolder("empty-schema")
        defer { try? FileManager.default.removeItem(atPath: data) }
        try Lab.run("mkdir", ["half", "lost+found", "#binlog_cache_files", "whole"].map { "\(data)/\($0)" })
        try "default-character-set=latin2".write(toFile: data + "/whole/db.opt", atomically: false, encoding: .utf8)
        #expect(try UnsyncedSchemaFiles(in: data).findDamage().map(\.object) == ["half/db.opt"])
    }

    /// MariaDB neither logs nor undoes the first steps of a DROP DATABASE.
    @Test func anInterruptedDropLeavesATrace() async throws {
        try await MariaDBServer.withServer(id: 1) { server in
            try await server.sql(
                "CREATE DATABASE old; CREATE TABLE old.t (id INT PRIMARY KEY) PARTITION BY HASH (id) PARTITIONS 3")
            let data = try await server.sql("SELECT @@datadir")[0][0]
            let (files, checkpoint) = (UnsyncedSchemaFiles(in: data), UnsyncedSchemaFiles.now)
            try Lab.eventually("the clock has advanced") { UnsyncedSchemaFiles.now > checkpoint }
            try await server.sql("CREATE TABLE old.safe (id INT PRIMARY KEY)")
            #expect(try files.traceOfUnsafeDDL(after: checkpoint) == nil)
            try FileManager.default.removeItem(atPath: data + "/old/t#P#p1.ibd")
            #expect(try files.traceOfUnsafeDDL(after: checkpoint) == "old/t.par")
            try FileManager.default.removeItem(atPath: data + "/old/db.opt")
            #expect(try files.traceOfUnsafeDDL(after: checkpoint) == "old/db.opt")
        }
    }

    @Test func whatAClientCanPutIntoTheLogIsNoFinding() {
        #expect(
            ErrorLogTailer.hint(in: "2026-12-28  7:42:43 5 [Warning] Access denied for user '\(Self.corrupt)'")
                == nil)
        #expect(object("[ERROR] Event Scheduler: [app@%][shop.e] InnoDB: File './shop/t.ibd' is corrupted") == nil)
        #expect(object("[ERROR] InnoDB: File './shop/#sql-alter-1.ibd' is corrupted") == nil)
    }

    @Test func eachLineOfTheLastRunCountsOnce() throws {
        let path = NSTemporaryDirectory() + "/\(UUID()).err"
        defer { unlink(path) }
        let (starting, ready) = ("0 [Note] Starting MariaDB 10.11.19", "0 [Note] mariadbd: ready for connections.")
        var lines = [
            starting, ready, Self.corrupt, starting, ready,
            "0 [ERROR] Could not use ./binlog.000003 for logging (error 1). Turning logging off for",
        ]
        func write() throws {
            try (lines.joined(separator: "\n") + "\n").write(toFile: path, atomically: false, encoding: .utf8)
        }
        let log = ErrorLogTailer(path: path)
        try write()
        #expect(log.readHints() == [.binlogClosed])
        // An application can write the line of a start, and must not hide what follows.
        lines += [starting, Self.corrupt]
        try write()
        #expect(log.readHints().count == 1)
        // The file is truncated.
        lines = [Self.corrupt]
        try write()
        #expect(log.readHints().count == 1 && log.readHints().isEmpty)
        // The server reports something just before the file is renamed, and again after.
        lines.append(Self.corrupt)
        try write()
        try FileManager.default.moveItem(atPath: path, toPath: path + ".1")
        defer { unlink(path + ".1") }
        try write()
        #expect(log.readHints().count == 3)
        #expect(ErrorLogTailer(path: path).readHints().count == 2)
    }
}

@Suite struct DamageListTests {
    private let note = CorruptTableOrFile(object: "shop.note", reason: "corrupt")

    @Test func aCopyHelpsOnlyFromAMemberThatIsBetterOff() {
        var list = CorruptTableTracker()
        _ = list.add(note, at: Date())
        #expect(list.repairable(from: [[]]) == note)
        #expect(list.repairable(from: []) == nil)
        #expect(list.repairable(from: [["shop.note"], ["shop.other"]]) == nil)
    }

    @Test func damageThatCameWithACopyCausesNoOther() {
        var list = CorruptTableTracker()
        let now = Date()
        _ = list.add(note, at: now)
        list.databaseReplaced(at: now)
        _ = list.add(note, at: now + 86_400)
        #expect(list.all == [note] && list.repairable(from: [[]]) == nil)
        list.expire(at: now + 30 * 86_400)
        _ = list.add(note, at: now + 30 * 86_400)
        #expect(list.repairable(from: [[]]) == note)
    }
}
