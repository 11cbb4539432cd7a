import Foundation
import LabSupport
import Orphans
import Testing

@Suite struct OrphanExportFolderTests {
    @Test func anUnreadableFolderIsNotAnEmptyOne() throws {
        let parent: String = try Lab.makeFolder("exports")
        defer { try? FileManager.default.removeItem(atPath: parent) }
        try "".write(toFile: parent + "/notes.txt", atomically: false, encoding: .utf8)
        #expect(try OrphanExportFolder.all(in: parent).isEmpty)
        #expect(try OrphanExportFolder.all(in: parent + "/missing").isEmpty)

        // Unlike a missing permission, a link to itself also stops root.
        let unreadable: String = parent + "/loop"
        try FileManager.default.createSymbolicLink(atPath: unreadable, withDestinationPath: unreadable)
        #expect(throws: (any Error).self) { try OrphanExportFolder.all(in: unreadable) }
        #expect(throws: (any Error).self) { try OrphanExportFolder.all(in: parent) }
        #expect(throws: (any Error).self) { try OrphanExportFolder(directory: unreadable).binlogs() }
    }
}
