import Config
import Foundation
import LabSupport
import Testing

@testable import MariaDBServer

@Suite struct CrashRecoveryMarkerTests {
    private static let began = "[Note] Starting table crash recovery...\n"

    /// The error log of a failed start, or nil if the agent died with the server.
    @Test(arguments: [
        (nil, true), (began, true), (began + "[ERROR] Failed to truncate the binlog file", true),
        (began + "[Note] Successfully truncated binlog file\n[ERROR] Address already in use", false),
        (began + "[ERROR] Cannot truncate the binary log;all transactions in doubt are left intact.", false),
        ("[ERROR] unknown variable 'x=1'", false),
    ])
    func anInterruptionIsRememberedAcrossLaterStarts(messages: String?, isInterrupted: Bool) throws {
        let paths = MariaDBPaths(dataDirectory: try Lab.makeFolder("recovery-marker"))
        defer { try? FileManager.default.removeItem(atPath: paths.dataDirectory) }
        try FileManager.default.createDirectory(atPath: paths.data, withIntermediateDirectories: true)
        let marker = CrashRecoveryMarker(paths: paths)
        try marker.willStart()
        if let messages { try marker.didFail(logging: messages) }
        for _ in 1...2 {
            try marker.willStart()
            try marker.didStart()
            #expect(marker.wasInterrupted == isInterrupted)
        }
        try marker.clear()
        #expect(try FileManager.default.contentsOfDirectory(atPath: paths.data).isEmpty)
    }
}
