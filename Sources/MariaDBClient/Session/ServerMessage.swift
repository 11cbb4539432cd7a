import Foundation

/// The text of a server's error, for logs and for people who may not see what is in the tables.
public enum ServerMessage {
    /// Values of rows are left out, and statements are cut at their first literal: it may be a password or a customer's data.
    public static func withoutLiterals(_ text: String) -> String {
        let value = /(Duplicate entry|value:) '.*?(' for (?:key|column|function)|$)/.dotMatchesNewlines()
        let text = text.replacing(value) { "\($0.1) '…\($0.2)" }
        let cuts = ["Query: '", " near '"].compactMap { firstLiteral(after: $0, in: text) }
        return cuts.min().map { text[..<$0] + "…'" } ?? text
    }

    private static func firstLiteral(after marker: String, in text: String) -> String.Index? {
        guard let start = text.range(of: marker)?.upperBound,
            let quote = text[start...].firstIndex(where: isQuote)
        else { return nil }
        // Otherwise it is the quote that ends the message, or only a line number follows.
        return text[quote...].dropFirst().contains(where: isQuote) ? quote : nil
    }

    private static func isQuote(_ character: Character) -> Bool { character == "'" || character == "\"" }
}
