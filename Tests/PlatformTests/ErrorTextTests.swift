import Foundation
import Platform
import Testing

@Suite struct ErrorTextTests {
    private func message(_ body: () throws -> Any) -> String {
        do { _ = try body() } catch { return "\(error)" }
        return "no error"
    }

    @Test func aFileErrorNamesThePathAndTheSystemsReason() {
        let missing: URL = URL(filePath: "/nonexistent")
        #expect(message { try Data(contentsOf: missing) } == "/nonexistent: No such file or directory")
        #expect(message { try FileHandle(forReadingFrom: missing) } == "/nonexistent: No such file or directory")
        #expect(message { try String(contentsOfFile: "/usr", encoding: .utf8) } == "/usr: Is a directory")
        #expect(message { try String(contentsOfFile: "/bin/sh", encoding: .utf8) } == "it is not UTF-8 text")
        #expect(message { throw POSIXError(.ENOSPC) } == "No space left on device")
    }

    @Test(
        arguments: [
            ("{", "it is not valid JSON"), ("[]", "the JSON document has the wrong type"),
            ("{}", "the field 'ports' is missing"), (#"{"ports": [1, "a"]}"#, "the field 'ports.1' has the wrong type"),
        ] as [(String, String)])
    func aDecodingErrorNamesTheField(json: String, expected: String) {
        struct Document: Decodable { var ports: [Int] }
        #expect(message { try JSONDecoder().decode(Document.self, from: Data(json.utf8)) } == expected)
    }

    @Test func otherErrorsStayAsTheyAre() {
        #expect(message { throw AgentError("no leader") } == "no leader")
        #expect(AgentError("no leader").readable is AgentError)
        #expect(POSIXError(.ENOSPC).readable as? CLIError == CLIError("No space left on device"))
    }
}
