import Foundation
import Testing

@testable import Platform

@Suite struct ServerProgramTests {
    private let script = "echo out; echo err >&2"

    @Test func outputAndErrorsAreCaptured() throws {
        #expect(try MariaDBExecutable.run("/bin/sh", ["-c", script]) == "out\nerr\n")
        #expect(try ChildProcess.capture(["/bin/sh", "-c", script], includesErrors: false).text == "out\n")
        #expect(try MariaDBExecutable.run("/bin/sh", ["-c", "yes | head -c 300000"]).utf8.count == 300_000)
    }

    @Test func outputCanGoToAFile() throws {
        let path = NSTemporaryDirectory() + "/output-\(UUID())"
        defer { try? DurableFile.remove(path) }
        #expect(try MariaDBExecutable.run("/bin/sh", ["-c", script], output: path) == "err\n")
        #expect(FileManager.default.text(atPath: path) == "out\n")
    }

    @Test func aFailureIncludesTheStatusAndTheOutput() {
        #expect(throws: ServerControlError.commandFailed("/bin/sh failed (3): err\n")) {
            try MariaDBExecutable.run("/bin/sh", ["-c", "echo err >&2; exit 3"])
        }
    }
}
