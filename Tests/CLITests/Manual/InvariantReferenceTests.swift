import Foundation
import Testing

/// Code, tests and decisions cite invariants by labels, such as I1, B3 and D2. The guarantees define them.
@Suite struct InvariantReferenceTests {
    private static let page: String = "docs/internals/guarantees.md"

    @Test func everyCitedLabelIsDefined() throws {
        let defined: Set<String> = Set(try Self.definitions())
        var files: [String] = ManualPages.files(in: "Sources", ending: ".swift")
        files += ManualPages.files(in: "Tests", ending: ".swift")
        files += try ManualPages.markdownFiles()
        var count: Int = 0
        for file in files {
            let cited: Set<String> = Self.labels(in: try ManualPages.read(file))
            let undefined: [String] = cited.subtracting(defined).sorted()
            #expect(undefined.isEmpty, "\(file) cites \(undefined), which \(Self.page) does not define")
            count += cited.count
        }
        #expect(count > 100)
    }

    @Test func noLabelIsDefinedTwice() throws {
        let defined: [String] = try Self.definitions().sorted()
        let distinct: [String] = Set(defined).sorted()
        #expect(!defined.isEmpty)
        #expect(defined == distinct)
    }

    @Test func onlyWholeWordsAreLabels() {
        let found: Set<String> = Self.labels(in: #"(I10, B3) "D1: lost" AB4 B5x I123 S3 I \u{B6} I7"#)
        let expected: Set<String> = ["I10", "B3", "D1", "I7"]
        #expect(found == expected)
    }

    /// A definition begins in bold type, with its label and a full stop.
    private static func definitions() throws -> [String] {
        try ManualPages.read(page).matches(of: /\*\*([BDI]\d+)\./).map { String($0.1) }
    }

    /// Scans bytes, because a regular expression is slow on all sources.
    private static func labels(in text: String) -> Set<String> {
        let bytes: [UInt8] = Array(text.utf8) + [UInt8(ascii: " ")]
        var found: Set<String> = []
        var start: Int = 0
        for end in bytes.indices where !isPartOfWord(bytes[end]) {
            let length: Int = end - start
            if length == 2 || length == 3, isLabel(bytes[start..<end]) {
                found.insert(String(decoding: bytes[start..<end], as: UTF8.self))
            }
            start = end + 1
        }
        return found
    }

    private static func isLabel(_ word: ArraySlice<UInt8>) -> Bool {
        "BDI".utf8.contains(word[word.startIndex]) && word.dropFirst().allSatisfy(isDigit)
    }

    private static func isDigit(_ byte: UInt8) -> Bool { byte >= UInt8(ascii: "0") && byte <= UInt8(ascii: "9") }

    /// An opening brace counts, so that the digits of a Unicode escape are not taken for a label.
    private static func isPartOfWord(_ byte: UInt8) -> Bool {
        if byte >= UInt8(ascii: "a") { return byte <= UInt8(ascii: "{") }
        if byte >= UInt8(ascii: "A") { return byte <= UInt8(ascii: "Z") || byte == UInt8(ascii: "_") }
        return isDigit(byte)
    }
}
