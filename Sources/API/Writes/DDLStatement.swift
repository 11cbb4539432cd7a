import Statements

/// One statement that changes the schema.
struct DDLStatement: Sendable, Hashable {
    static let verbs: Set<String> = ["CREATE", "ALTER", "DROP", "RENAME", "TRUNCATE"]

    /// The statement's text, without a trailing semicolon.
    let sql: String

    /// Checks the leading keyword, and that nothing follows a semicolon. The server rejects multiple statements anyway;
    /// this check gives a clearer error.
    init(_ text: String) throws(Problem) {
        let bytes = Array(text.utf8)
        var scanner = SQLScanner(bytes, dialect: [])
        func word(_ token: SQLToken) -> String { token.kind == .word ? scanner.text(of: token) : "" }
        let first = scanner.next().map(word) ?? ""
        var previous = first.uppercased()
        guard DDLStatement.verbs.contains(previous) else {
            throw .badRequest(
                "The field 'ddl' takes one CREATE, ALTER, DROP, RENAME or TRUNCATE statement; it begins with "
                    + "'\(first)'.")
        }
        var end = bytes.count
        var isCompound = false
        var executableCommentEnd = 0
        while let token = scanner.next() {
            let start = token.range.lowerBound
            // The content of an executable comment is left to the server, as it depends on the server's version.
            guard start >= executableCommentEnd else { continue }
            if token.kind == .executableComment {
                executableCommentEnd = bytes[start...].firstRange(of: "*/".utf8)?.upperBound ?? bytes.count
            }
            if token.kind == .symbol(UInt8(ascii: ";")) {
                if !isCompound { end = min(end, start) }
                continue
            }
            let keyword = word(token).uppercased()
            if keyword == "TEMPORARY", ["CREATE", "REPLACE", "DROP"].contains(previous) {
                throw .badRequest("A temporary table lives in one session only, and this one ends here.")
            }
            if keyword == "BEGIN" { isCompound = true }
            previous = keyword
            if end < bytes.count {
                throw .badRequest("The field 'ddl' takes one statement; something follows the first semicolon.")
            }
        }
        sql = String(decoding: bytes[..<end], as: UTF8.self)
    }
}
