import Foundation
import Platform

/// Tells the line breaks in an agent's texts from those of a command's layout. Applications choose the names in those
/// texts, and could otherwise forge a line of output. (I25)
///
/// A marked line break is printed as `\u000a`, so `--json` output keeps its meaning.
enum QuotedLineBreaks {
    private static let marker: [UInt8] = Array(String(String.quotedLineBreak).utf8)
    /// The field whose text the agent lays out in lines. The agent must escape the names in it.
    private static let multilineField: ArraySlice<UInt8> = ArraySlice("risk".utf8)

    /// Replaces the line breaks in the strings of a JSON document with ``String/quotedLineBreak``.
    static func mark(in json: Data) -> Data {
        let bytes: [UInt8] = Array(json)
        var result: [UInt8] = []
        var stringStart: Int?
        var lastString: ArraySlice<UInt8> = []
        var keepsLines: Bool = false
        var index: Int = 0
        while index < bytes.count {
            var token: ArraySlice<UInt8> = bytes[index...index]
            if let start = stringStart {
                if bytes[index] == UInt8(ascii: "\\") {
                    token = bytes[index...].prefix(bytes[index...].starts(with: #"\u"#.utf8) ? 6 : 2)
                } else if bytes[index] == UInt8(ascii: "\"") {
                    lastString = bytes[start..<index]
                    stringStart = nil
                    keepsLines = false
                }
            } else if bytes[index] == UInt8(ascii: "\"") {
                stringStart = index + 1
            } else if bytes[index] == UInt8(ascii: ":") {
                keepsLines = lastString == multilineField
            }
            if token.count > 1, !keepsLines, isLineBreak(token) { result += marker } else { result += token }
            index += token.count
        }
        return Data(result)
    }

    /// Undoes ``mark(in:)`` in a request that repeats a text of a response.
    static func restore(in json: Data) -> [UInt8] { Array(json).replacing(marker, with: #"\n"#.utf8) }

    private static func isLineBreak(_ escape: ArraySlice<UInt8>) -> Bool {
        [#"\n"#, #"\u000a"#, #"\u000A"#].contains { escape.elementsEqual($0.utf8) }
    }
}
