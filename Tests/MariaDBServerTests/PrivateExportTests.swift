import Foundation
import LabSupport
import Logging
import MariaDBWire
import NIOCore
import NIOPosix
import Platform
import Testing

@testable import MariaDBServer

@Suite struct PrivateExportTests {
    @Test func onlyTheAgentsUserCanReadAnExportOfTheServersFiles() async throws {
        let folder: String = try Lab.makeFolder("private-export")
        defer { try? FileManager.default.removeItem(atPath: folder) }
        try DurableFile.write(
            Array(buffer: BinlogFileBuilder.bytes(of: [])), to: folder + "/binlog.000001", mode: 0o660)
        try DurableFile.write("./binlog.000001\n", to: folder + "/binlog.index")
        let binlog = BinlogDirectory(directory: folder, threads: NIOThreadPool.singleton, logger: Logger(label: "test"))
        try await binlog.exportOrphans(after: "", to: folder + "/export")
        let modes: [Int?] = try ["", "binlog.000001", "orphans.sql"].map {
            try FileManager.default.attributesOfItem(atPath: "\(folder)/export/\($0)")[.posixPermissions] as? Int
        }
        #expect(modes == [0o700, 0o600, 0o600])
    }
}
