import Foundation
import Testing

@testable import Platform

@Suite struct DurableFileTests {
    private let folder = NSTemporaryDirectory() + "/wolfscale-\(UUID())"

    @Test func filesAppearWhollyAndLeaveNoDrafts() throws {
        defer { try? DurableFile.remove(folder) }
        try DurableFile.makeDirectory(folder + "/draft/inner")
        let file = folder + "/draft/inner/key"
        try DurableFile.write("old", to: file, replacing: false)
        #expect(throws: CLIError.self) { try DurableFile.write("other", to: file, replacing: false) }
        try DurableFile.write("new", to: file)
        try DurableFile.publish(folder + "/draft", as: folder + "/final")
        #expect(FileManager.default.subpaths(atPath: folder)?.sorted() == ["final", "final/inner", "final/inner/key"])
        #expect(try String(contentsOfFile: folder + "/final/inner/key", encoding: .utf8) == "new")
        for _ in 0..<2 { try DurableFile.remove(folder + "/final") }
        #expect(FileManager.default.subpaths(atPath: folder) == [])
    }
}
