import CManual
import Foundation

/// The manual's entry for a ``ProblemCode``. The page of problem codes is compiled into the program, and is the only
/// source of these texts.
public struct ProblemExplanation: Sendable, Hashable, Codable {
    public var code: ProblemCode
    /// The page's heading above the entry, such as "A Galera site".
    public var section: String
    public var meaning: String
    public var remedy: String
    /// The pages to which the entry links, as the package installs them.
    public var manual: [String]

    /// All entries, in the page's order.
    public static let all: [ProblemExplanation] = entries(of: String(cString: wolfscale_problems_page()))

    /// Returns nil for a code of a later release.
    public static func of(_ code: ProblemCode) -> ProblemExplanation? { all.first { $0.code == code } }

    /// The remedy and the first page that it refers to, without a final full stop.
    var remedyWithManual: String { manual.first.map { "\(remedy) See \($0)" } ?? String(remedy.dropLast()) }

    /// The folder against which the page's links are resolved.
    private static let pageFolder: URL = URL(filePath: "/usr/share/doc/wolfscale/docs/reference/problems.md")
        .deletingLastPathComponent()

    private static func entries(of page: String) -> [ProblemExplanation] {
        var section: String?
        var entries: [ProblemExplanation] = []
        for line in page.split(separator: "\n") {
            if line.hasPrefix("## ") { section = String(line.dropFirst(3)) }
            guard let section, line.hasPrefix("| `") else { continue }
            let cells: [String] = line.dropFirst(2).dropLast(2).components(separatedBy: " | ")
            guard cells.count == 3 else { continue }
            let meaning: (text: String, links: [String]) = separatingLinks(cells[1])
            let remedy: (text: String, links: [String]) = separatingLinks(cells[2])
            entries.append(
                ProblemExplanation(
                    code: ProblemCode(rawValue: cells[0].filter { $0 != "`" }), section: section,
                    meaning: meaning.text, remedy: remedy.text, manual: remedy.links + meaning.links))
        }
        return entries
    }

    /// Replaces each Markdown link with its label, and returns the links' targets as absolute paths.
    private static func separatingLinks(_ markdown: String) -> (text: String, links: [String]) {
        let parts: [String] = markdown.components(separatedBy: "](")
        var text: String = parts[0]
        var links: [String] = []
        for part in parts.dropFirst() {
            if let bracket = text.lastIndex(of: "[") { text.remove(at: bracket) }
            let target: Substring = part.prefix { $0 != ")" }
            let folder: URL = target.hasPrefix("../") ? pageFolder.deletingLastPathComponent() : pageFolder
            links.append(folder.path + "/" + String(target.trimmingPrefix("../")))
            text += part.dropFirst(target.count + 1)
        }
        return (text, links)
    }
}
