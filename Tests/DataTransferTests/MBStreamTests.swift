import ClusterCore
import Foundation
import LabSupport
import Testing

@testable import DataTransfer

@Suite struct MBStreamTests {
    private static func makeStream() throws -> [UInt8] {
        let folder = try Lab.makeFolder("mbstream")
        defer { try? FileManager.default.removeItem(atPath: folder) }
        let script = """
            mkdir shop; head -c 30000 /dev/urandom > shop/t.ibd; echo decoy > shop/xtrabackup_info
            printf 'binlog.000003\\t379\\t1-101-7,\\n2-201-9\\n' > xtrabackup_binlog_info; echo 'abc:42 1' > mariadb_backup_galera_info
            echo 'backup_type = full-backuped' > xtrabackup_checkpoints; printf 'server_version = 10.11.9-MariaDB\\npartial = N\\n' > xtrabackup_info
            mbstream -c shop/* *_binlog_info *_galera_info *_checkpoints xtrabackup_info > stream
            """
        try Lab.run("sh", ["-ec", "cd \(folder)\n" + script])
        return Array(try Data(contentsOf: URL(fileURLWithPath: folder + "/stream")))
    }

    @Test func theInfoFilesAreFoundHoweverTheStreamIsCutAndDamageIsSurvived() throws {
        let stream = try Self.makeStream()
        for seed in Fuzz.seeds(500) {
            var random = SplitMix64(seed: seed)
            func scan(_ bytes: ArraySlice<UInt8>) -> MBStreamInfoReader {
                var (reader, rest) = (MBStreamInfoReader(), bytes)
                while !rest.isEmpty {
                    let count = Int.random(in: 1...(rest.count > 1_000 ? 9_000 : 40), using: &random)
                    reader.scan(Array(rest.prefix(count)))
                    rest = rest.dropFirst(count)
                }
                return reader
            }
            let whole = scan(stream[...])
            let files = BackupInfoFiles(whole.files)
            #expect(whole.isComplete && files.isFullBackup && files.serverVersion == "10.11.9-MariaDB", "seed \(seed)")
            #expect(
                files.binlogPosition == GTIDPosition("1-101-7,2-201-9") && files.galeraPosition?.seqno == 42,
                "seed \(seed)")
            #expect(!scan(stream.dropLast(Int(seed) + 1)).isComplete, "seed \(seed)")
            var damaged = stream
            for _ in 0..<8 {
                damaged[stream.count - Int.random(in: 1...600, using: &random)] = UInt8.random(
                    in: 0...255, using: &random)
            }
            _ = BackupInfoFiles(scan(damaged[...]).files).binlogPosition
        }
    }
}
