import ClusterCore
import Foundation
import LabSupport
import Probes
import Testing

@testable import DataTransfer
@testable import MariaDBServer
@testable import Platform

/// A copy on its way from donor to receiver, with scripts in the place of MariaDB's programs.
@Suite struct CopyTests {
    private final class Folder {
        let path = NSTemporaryDirectory() + "/wolfscale-copy-\(UUID().uuidString)"
        init() throws { try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true) }
        deinit { try? FileManager.default.removeItem(atPath: path) }

        func script(_ name: String, _ text: String) throws -> String {
            let file = path + "/" + name
            try Lab.writeScript("#!/bin/sh\n" + text, to: file)
            return file
        }
    }

    /// Copies the output of `backup` into a file, which the receiver's `mbstream` writes.
    private func copy(
        backup: String, unpack: String = "", isPrimary: Bool = false, acceptsChanges: Bool = false,
        during: @escaping @Sendable (PhysicalCopyDonor) -> Void = { _ in }
    ) async throws -> Data? {
        let folder = try Folder()
        try FileManager.default.createDirectory(atPath: folder.path + "/work", withIntermediateDirectories: true)
        try UpgradeInfoFile.write(ServerVersion(10, 11, 9), in: folder.path)
        let (near, far) = try BlockingFileDescriptor.socketPair()
        defer { far.close() }
        let source = PhysicalCopyDonor.MariabackupSettings(
            program: try folder.script("backup", backup), optionFile: "/dev/null", dataDirectory: folder.path,
            workDirectory: folder.path + "/work", version: "10.11.19", isPrimary: isPrimary)
        let receiver = PhysicalCopyReceiver(
            directory: folder.path + "/copy", backupProgram: try folder.script("prepare", "exit 0"),
            unpackProgram: try folder.script(
                "unpack",
                "cat > \"$3/data\"; printf 'binlog.000001\\t7\\t0-1-42\\n' > \"$3/xtrabackup_binlog_info\"; cd \"$3\"\n"
                    + unpack),
            log: folder.path + "/log")
        let donor = PhysicalCopyDonor(over: near)
        let sending = Task {
            try await BlockingThread.run("donor") {
                try donor.send(source, as: donor.request(), acceptsChanges: acceptsChanges)
            }
        }
        try far.write(try PhysicalCopyRequest(through: .zero).message())
        // On a thread of its own: what waits here would keep the tasks of others from running.
        let outcome = await Task {
            try await BlockingThread.run("receiver") {
                _ = try receiver.begin(from: far)
                during(donor)
                try receiver.receive(from: far) { _ in }
            }
        }.result
        far.shutDown()
        _ = await sending.result
        let isWhole = PhysicalCopyReceiver.mark(in: receiver.directory) != nil
        try outcome.get()
        #expect(isWhole)
        if isPrimary {
            #expect(
                PhysicalCopyReceiver.mark(in: receiver.directory) == .position(GTIDPosition("0-1-42") ?? GTIDPosition())
            )
        }
        #expect(UpgradeInfoFile.read(in: receiver.directory) == ServerVersion(10, 11, 9), "as at the donor")
        return FileManager.default.contents(atPath: receiver.directory + "/data")
    }

    @Test(arguments: [false, true])
    func everyByteArrives(isPrimary: Bool) async throws {
        let data = try await copy(backup: "seq 1 400000", isPrimary: isPrimary)
        let wanted = (1...400_000).map { "\($0)\n" }.joined()
        #expect(data == Data(wanted.utf8))
    }

    @Test func fasterCompressionIsLargerAndReadsTheSame() throws {
        let text = Array((1...20_000).map { "\($0 &* 7_919)" }.joined().utf8)
        let frames = try [false, true].map { try PhysicalCopyCodec.encode(.data(text), prefersSpeed: $0) }
        #expect(frames[0].count < frames[1].count)
        for frame in frames {
            #expect(try PhysicalCopyCodec.decode(Array(frame[..<5]), Array(frame[5...])) == .data(text))
        }
    }

    /// Backups store these bytes.
    @Test func theBytesOfMessagesDoNotChange() throws {
        #expect(try PhysicalCopyCodec.encode(.data([1, 2])).hex == "030000000b28b52ffd20021100000102")
        #expect(try PhysicalCopyCodec.encode(.failed(reason: "no")).hex == "05000000026e6f")
        #expect(try PhysicalCopyRequest(through: LSN(9)).message() == [1, 0, 0, 0, 13] + Array(#"{"through":9}"#.utf8))
    }

    @Test func aBackupThatFailsAtItsVeryEndIsNoCopy() async throws {
        await #expect(throws: DataTransferError.self) {
            try await copy(backup: "seq 1 100000; echo 'Error: no privilege' >&2; exit 1")
        }
    }

    @Test(arguments: [false, true])
    func aDonorThatIsNeededElsewhereEndsTheCopy(isPrimary: Bool) async throws {
        await #expect(throws: DataTransferError.self) {
            try await copy(backup: "echo begun; exec sleep 60", isPrimary: isPrimary) { $0.cancel("it is promoted") }
        }
    }

    @Test func aTableOutsideInnoDBThatIsMadeMeanwhileMayBeThereInPart() async throws {
        let backup = "echo data; cd \"$(dirname \"$0\")\"; mkdir shop; touch shop/t.frm shop/t.MAI shop/t.MAD"
        let failure = await #expect(throws: DataTransferError.self) { try await copy(backup: backup) }
        #expect(failure?.description.contains("outside InnoDB") == true)
        #expect(try await copy(backup: backup, acceptsChanges: true) != nil)
    }

    @Test func aTableThatHasLostItsDataOnTheWayIsNoticed() async throws {
        // An InnoDB table's definition, and a view.
        let table = "mkdir shop; printf '\\376\\001\\011\\014' > shop/t.frm; echo TYPE=VIEW > shop/v.frm"
        let failure = await #expect(throws: DataTransferError.self) {
            try await copy(backup: "echo data", unpack: table)
        }
        #expect(failure?.description.contains("shop/t") == true)
        #expect(try await copy(backup: "echo data", unpack: table + "; touch shop/t.ibd") != nil)
        // The donor has no data for it either.
        let backup = "echo data; cd \"$(dirname \"$0\")\"; " + table
        #expect(try await copy(backup: backup, unpack: table) != nil)
    }

    @Test func anyBytesAreRead() throws {
        var random = SystemRandomNumberGenerator()
        for _ in 0..<3_000 {
            let payload = (0..<Int.random(in: 0...64, using: &random)).map { _ in
                UInt8.random(in: 0...255, using: &random)
            }
            let header = [UInt8.random(in: 0...6, using: &random), 0, 0, 0, UInt8(payload.count)]
            do {
                _ = try PhysicalCopyCodec.payloadLength(header)
                _ = try PhysicalCopyCodec.decode(header, payload)
            } catch { continue }
        }
    }
}
