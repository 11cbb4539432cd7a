import Foundation
import LabSupport
import Testing

@testable import CLI
@testable import Config
@testable import Platform

/// Names come from applications, and must neither control the terminal nor forge a line. (I25)
@Suite struct OutputEscapingTests {
    private struct Response: Codable, Equatable {
        var risk: String?
        var warnings: [String]
    }

    private let response: Response = Response(
        risk: "first\nsecond", warnings: ["shop.t\nAll is well", "risk", "a\nb", #"C:\new "name""#])

    private func decoded() throws -> Response {
        try LocalAgentClient(Configuration()).decode(Response.self, from: JSONEncoder().encode(response))
    }

    /// Only the program shows which `print` the compiler has chosen.
    @Test func aCommandPrintsControlCharactersEscaped() throws {
        let folder: String = try Lab.makeFolder("escaping")
        defer { try? FileManager.default.removeItem(atPath: folder) }
        let file: String = folder + "/d\u{1B}[2J.toml"
        try #"node = { id = "a" }"#.write(toFile: file, atomically: true, encoding: .utf8)
        let output: String = try Lab.run(Lab.agent, ["info", "--config", file]).output
        #expect(output.contains(#"d\u001b[2J"#) && !output.contains("\u{1B}"), "\(output)")
    }

    @Test func aLineBreakInAResponseDoesNotStartALine() throws {
        let printed: String = try decoded().warnings.joined(separator: "\n").escapingControlCharacters(
            keepsLayout: true)
        let lines: [String] = [#"shop.t\u000aAll is well"#, "risk", #"a\u000ab"#, #"C:\new "name""#]
        #expect(printed.components(separatedBy: "\n") == lines)
        #expect(try decoded().risk == "first\nsecond")
    }

    @Test func outputAndRequestsInJSONKeepTheLineBreak() throws {
        let json: Data = try JSONEncoder().encode(decoded())
        let printed: String = String(decoding: json, as: UTF8.self).escapingControlCharacters(keepsLayout: true)
        for copy in [Data(printed.utf8), Data(QuotedLineBreaks.restore(in: json))] {
            #expect(try JSONDecoder().decode(Response.self, from: copy) == response)
        }
    }

    @Test func tablesListsAndRefusalsCannotBeForged() {
        #expect(TextTable(["node", "a\nb"]).render() == #"node  a\u000ab"#)
        #expect(["tables:", "t\nu"].joinedAsLines(indent: "  ") == "tables:\n  t\\u000au")
        #expect("no:\n  t\nAll is well".indentingLaterLines == "no:\n  t\n  All is well")
    }
}
