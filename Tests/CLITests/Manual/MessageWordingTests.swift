import Foundation
import Testing

/// Keeps kinds of unhelpful messages out of the sources.
@Suite struct MessageWordingTests {
    /// The files that contain `pattern`, outside of comments. A text that is wrapped over several lines is joined.
    private func files(matching pattern: String, among files: [String]) throws -> [String] {
        let expression = try NSRegularExpression(pattern: pattern, options: .caseInsensitive)
        let wrap = try NSRegularExpression(pattern: #"(?m)^ *//.*|\\\n *|"\n *\+ ""#)
        return try files.compactMap { file in
            let source: String = try ManualPages.read(file)
            let text: String = wrap.stringByReplacingMatches(
                in: source, range: NSRange(location: 0, length: source.utf16.count), withTemplate: "")
            let match = expression.firstMatch(in: text, range: NSRange(location: 0, length: text.utf16.count))
            return match.map { "\(file): \(NSString(string: text).substring(with: $0.range))" }
        }
    }

    private let sources: [String] = ManualPages.files(in: "Sources", ending: ".swift")

    /// A remedy names the object and the command. Without those, a message says only what happened.
    @Test func noRemedyIsAFiller() throws {
        let fillers: [String] = [
            #"\b(fix|fixed|correct|corrected|resolve) (th(at|is)\b(?! \w)|the (cause|above|error|reason|problem)|what)"#,
            #"\b(fix|correct) that (or|cause|error)"#, #"\bdo what (this|that|the|it)\b"#,
            #"\b(cause|that|this) is (fixed|resolved|corrected)"#,
        ]
        let pages: [String] = ["docs/reference/problems.md", "docs/reference/messages.md"]
        let found: [String] = try files(matching: fillers.joined(separator: "|"), among: sources + pages)
        #expect(found == [])
    }

    /// `"\(error)"` is readable only where `Platform` is imported. The modules that do not use it catch their own errors.
    @Test func noMessageQuotesARawErrorOfFoundation() throws {
        var users: Set<Substring> = []
        var unprotected: [String] = []
        for file in sources {
            let text: Data = Data(try ManualPages.read(file).utf8)
            func has(_ words: String) -> Bool { text.range(of: Data(words.utf8)) != nil }
            #expect(!has(".localizedDescription"), "\(file): use readableReason")
            if has("import Platform") {
                users.insert(file.split(separator: "/")[1])
            } else if has(#"\(error)"#) {
                unprotected.append(file)
            }
        }
        // The API passes other modules' errors on in its middleware. Its other files quote errors of the network or of SQL.
        users.remove("API")
        let lacksImport: [String] = unprotected.filter {
            users.contains($0.split(separator: "/")[1]) || $0 == "Sources/API/Server/Middleware.swift"
        }
        #expect(lacksImport == [], "add `import Platform`")
    }
}
