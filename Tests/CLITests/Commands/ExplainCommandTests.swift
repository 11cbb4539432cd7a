import APIModel
import Foundation
import LabSupport
import Testing

@testable import CLI

@Suite struct ExplainCommandTests {
    private func explain(_ arguments: String..., expecting status: Int32 = 0) throws -> String {
        try Lab.run(Lab.agent, ["explain"] + arguments, expecting: status).output
    }

    /// `ManualTests` compares the page with the codes that the agent declares.
    @Test func everyRowOfThePageIsExplained() throws {
        let rows: [[String]] = try ManualPages.read("docs/reference/problems.md").components(separatedBy: "## Any")[1]
            .replacing(/\[([^\[\]]+)\]\([^)]+\)/) { $0.1 }
            .split(separator: "\n").filter { $0.hasPrefix("| `") }
            .map { $0.dropFirst(2).dropLast(2).components(separatedBy: " | ") }
        let all = try JSONDecoder().decode([ProblemExplanation].self, from: Data(explain("--json").utf8))
        #expect(rows.count > 70 && all.map { ["`\($0.code.rawValue)`", $0.meaning, $0.remedy] } == rows)
        let listed: [String] = try explain().components(separatedBy: "\n").filter { $0.hasPrefix("  ") }
        #expect(listed == all.map { "  " + $0.code.rawValue })
        for page in Set(all.flatMap(\.manual)) {
            #expect(ManualPages.exists(String(page.trimmingPrefix(ManualPages.installed))), "\(page)")
        }
    }

    @Test func theManualShowsWhatTheCommandPrints() throws {
        let output: String = try explain("weak_secret")
        #expect(try ManualPages.read("docs/reference/problems.md").contains("explain weak_secret\n\(output)"))
        let one = try JSONDecoder().decode(ProblemExplanation.self, from: Data(explain("Weak-Secret", "--json").utf8))
        #expect(one.code == .weakSecret && output.contains(one.remedy))
    }

    @Test(
        arguments: [
            ("disk_ful", "did you mean disk_full or peer_disk_full?"), ("divreged", "did you mean diverged?"),
            ("everything", "is not a problem code. `wolfscale explain` lists"),
        ] as [(String, String)])
    func aMistypedCodeGetsASuggestion(typed: String, words: String) throws {
        #expect(try explain(typed, expecting: 1).contains(words))
    }
}
