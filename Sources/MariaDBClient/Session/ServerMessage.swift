import Foundation

/// Redacts MariaDB error messages for logs and for users who may not see table data.
public enum ServerMessage {
    /// Removes row values, and truncates quoted statements at their first literal, which may be a password or customer
    /// data.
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
        // The last quote in the message closes the quoted statement and starts no literal.
        return text[quote...].dropFirst().contains(where: isQuote) ? quote : nil
    }

    private static func isQuote(_ character: Character) -> Bool { character == "'" || character == "\"" }
}
