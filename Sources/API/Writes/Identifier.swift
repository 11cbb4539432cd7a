/// A validated schema, table or column name that is safe to use in SQL when quoted.
struct Identifier: Sendable, Hashable {
    static let charactersMax = 64

    let name: String

    /// - Parameter field: The request field that holds the name, for error messages.
    init(_ name: some StringProtocol, field: String) throws(Problem) {
        guard !name.isEmpty else { throw .badRequest("\(field): a name is empty") }
        guard name.unicodeScalars.count <= Identifier.charactersMax else {
            throw .badRequest("\(field): the name '\(name.prefix(80))' is longer than 64 characters")
        }
        for scalar in name.unicodeScalars where !Identifier.isAllowed(scalar) {
            throw .badRequest(
                "\(field): the name '\(name)' has the character U+\(String(scalar.value, radix: 16, uppercase: true)); "
                    + "letters, digits, '_', '$', '-', '#', '@' and inner spaces are allowed")
        }
        guard name.first != " ", name.last != " " else {
            throw .badRequest("\(field): the name '\(name)' begins or ends with a space")
        }
        self.name = String(name)
    }

    /// The name in backticks. Validation rejects backticks; doubling them is a second line of defence.
    var quoted: String { "`\(name.replacing("`", with: "``"))`" }

    /// MariaDB's identifiers are limited to Unicode's Basic Multilingual Plane.
    private static func isAllowed(_ scalar: Unicode.Scalar) -> Bool {
        switch scalar {
        case "a"..."z", "A"..."Z", "0"..."9", "_", "$", "-", "#", "@", " ": true
        default: scalar.value > 0x7F && scalar.value <= 0xFFFF && scalar.properties.isXIDContinue
        }
    }
}

/// A table named in a request: `schema.table`, or just `table` in the configured default schema.
struct TableName: Sendable, Hashable {
    let schema: Identifier?
    let table: Identifier

    init(_ text: String, field: String = "table") throws(Problem) {
        let parts = text.split(separator: ".", omittingEmptySubsequences: false)
        switch parts.count {
        case 1:
            schema = nil
            table = try Identifier(parts[0], field: field)
        case 2:
            schema = try Identifier(parts[0], field: field)
            table = try Identifier(parts[1], field: field)
        default:
            throw .badRequest("\(field): '\(text)' is neither a table nor database.table")
        }
    }

    var quoted: String { schema.map { "\($0.quoted).\(table.quoted)" } ?? table.quoted }
}
