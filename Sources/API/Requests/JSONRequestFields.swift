import ClusterCore
import Foundation
import Hummingbird
import MariaDBClient
import NIOCore

/// Typed access to the fields of a JSON request body, with errors that name the field.
struct JSONRequestFields {
    let members: [JSONObjectField]

    /// - Parameter subject: How error messages refer to the object.
    init(_ json: JSONValue, subject: String = "The body") throws(HTTPProblem) {
        guard case .object(let members) = json else {
            throw .badRequest("\(subject) must be a JSON object, not \(json.kindName).")
        }
        self.members = members
    }

    /// Nil when the field is missing or null.
    subscript(name: String) -> JSONValue? {
        guard let member = members.first(where: { $0.name == name }), member.value != .null else { return nil }
        return member.value
    }

    /// Rejects any field not in `names`, because an unknown field is usually a typo.
    func allow(_ names: [String], prefix: String = "") throws(HTTPProblem) {
        for member in members where !names.contains(member.name) {
            throw .unknown("field", member.name, known: names, prefix: prefix)
        }
    }

    func string(_ name: String) throws(HTTPProblem) -> String {
        let value = try required(name)
        guard case .string(let text) = value else {
            throw .badRequest("The field '\(name)' must be a string, not \(value.kindName).")
        }
        return text
    }

    func nested(_ name: String) throws(HTTPProblem) -> JSONRequestFields {
        try JSONRequestFields(try required(name), subject: "The field '\(name)'")
    }

    func table() throws(HTTPProblem) -> QualifiedTable { try QualifiedTable(try string("table")) }

    func columns(_ name: String, mayBeEmpty: Bool = true) throws(HTTPProblem) -> [ColumnValuePair] {
        let value = try required(name)
        guard case .object(let columns) = value else {
            throw .badRequest("The field '\(name)' must be an object of columns and values, not \(value.kindName).")
        }
        if columns.isEmpty, !mayBeEmpty { throw .badRequest("The field '\(name)' must name at least one column.") }
        var values: [ColumnValuePair] = []
        var seen: Set<ExactText> = []
        for member in columns {
            let column = try SQLIdentifier(member.name, field: name)
            guard seen.insert(column.name.lowercased().exact).inserted else {
                throw .badRequest("The field '\(name)' names the column '\(column.name)' twice.")
            }
            let value = try SQLValue(member.value, field: "\(name).\(column.name)")
            values.append(ColumnValuePair(column: column, value: value))
        }
        return values
    }

    /// Parses `where_key`, which selects the rows. Rejects objects and arrays, which would compare as text.
    func whereKey() throws(HTTPProblem) -> [ColumnValuePair] {
        if case .object(let columns) = try required("where_key") {
            for column in columns {
                switch column.value {
                case .array: throw .badRequest("where_key.\(column.name) must be a plain value, not an array.")
                case .object(let members) where !SQLValue.isBinary(members):
                    throw .badRequest("where_key.\(column.name) must be a plain value, not an object.")
                case .null, .bool, .number, .string, .object: break
                }
            }
        }
        return try columns("where_key", mayBeEmpty: false)
    }

    /// A string field; nil if it is missing or null.
    func optionalString(_ name: String) throws(HTTPProblem) -> String? {
        self[name] == nil ? nil : try string(name)
    }

    /// An integer field within `range`; nil if it is missing or null.
    func optionalInteger<Number: FixedWidthInteger & Sendable>(
        _ name: String, in range: ClosedRange<Number>
    ) throws(HTTPProblem) -> Number? {
        guard let value = self[name] else { return nil }
        guard case .number(let digits) = value, let number = Number(digits), range.contains(number) else {
            throw .badRequest(
                "The field '\(name)' must be a whole number from \(range.lowerBound) to \(range.upperBound).")
        }
        return number
    }

    /// A string field that must be a case of `Choice`; nil if it is missing or null.
    func optionalChoice<Choice: RawRepresentable<String> & CaseIterable>(
        _ name: String, as type: Choice.Type
    ) throws(HTTPProblem) -> Choice? {
        guard let text = try optionalString(name) else { return nil }
        guard let choice = Choice(rawValue: text) else {
            let words = type.allCases.map { "\"\($0.rawValue)\"" }.joined(separator: ", ")
            throw .badRequest("The field '\(name)' must be one of \(words), not \"\(text.prefix(40))\".")
        }
        return choice
    }

    /// The bind parameters for a statement's `?` placeholders; empty if the field is missing or null.
    func parameters(_ name: String) throws(HTTPProblem) -> [SQLValue] {
        guard let value = self[name] else { return [] }
        guard case .array(let elements) = value else {
            throw .badRequest("The field '\(name)' must be an array, not \(value.kindName).")
        }
        guard elements.count <= JSONRequestFields.parametersMax else {
            throw .badRequest(
                """
                One statement takes at most \(JSONRequestFields.parametersMax) values in '\(name)'. Split it into \
                several statements.
                """)
        }
        return try elements.indices.map { index throws(HTTPProblem) in
            try SQLValue(elements[index], field: "\(name)[\(index)]")
        }
    }

    /// The MariaDB protocol counts bind parameters in 16 bits.
    static let parametersMax = 65_535

    func required(_ name: String) throws(HTTPProblem) -> JSONValue {
        guard let member = members.first(where: { $0.name == name }) else {
            throw .badRequest("The field '\(name)' is missing. Add it to the request's JSON body.")
        }
        return member.value
    }
}

extension JSONBigIntEncoding {
    /// Reads the `big_integers` query parameter. Returns nil if it is absent.
    init?(_ request: Request) throws(HTTPProblem) {
        guard let text = request.uri.queryParameters["big_integers"] else { return nil }
        guard let choice = JSONBigIntEncoding(rawValue: String(text)) else {
            throw .badRequest("big_integers must be number or string, not '\(text.prefix(40))'.")
        }
        self = choice
    }
}

extension JSONValue {
    /// Parses a request body, reporting invalid JSON as 400 Bad Request.
    init(body: [UInt8]) throws(HTTPProblem) { try self.init(body: ByteBuffer(bytes: body)) }

    init(body: ByteBuffer) throws(HTTPProblem) {
        do {
            self = try JSONParser.parse(body)
        } catch {
            throw .badRequest("The body is not JSON: \(error.description).")
        }
    }
}

struct ColumnValuePair: Sendable, Hashable {
    let column: SQLIdentifier
    let value: SQLValue
}

extension SQLValue {
    /// Converts a JSON value to a bind parameter. Booleans become 1 and 0, integers stay exact, other plain numbers
    /// become DECIMAL, and numbers with an exponent DOUBLE, as in SQL. Objects and arrays become JSON text, except that
    /// `{"base64": "…"}` and `{"$binary": "…"}` become bytes. To store such an object itself, send it as a string.
    init(_ json: JSONValue, field: String) throws(HTTPProblem) {
        switch json {
        case .null: self = .null
        case .bool(let value): self = .int64(value ? 1 : 0)
        case .number(let digits): self = try SQLValue.number(digits, field: field)
        case .string(let text): self = .string(text)
        case .object(let members) where SQLValue.isBinary(members): self = try SQLValue.binary(members[0], field: field)
        case .array, .object: self = .string(json.text)
        }
    }

    /// MariaDB's DECIMAL has 65 digits.
    private static let decimalDigitsMax = 65

    private static func number(_ digits: String, field: String) throws(HTTPProblem) -> SQLValue {
        if let number = Int64(digits) { return .int64(number) }
        if let number = UInt64(digits) { return .uint64(number) }
        let isPlain = !digits.contains { $0 == "e" || $0 == "E" }
        if isPlain {
            guard digits.count(where: \.isNumber) <= decimalDigitsMax else {
                throw .badRequest(
                    "\(field): the number \(digits.prefix(80)) has more than \(decimalDigitsMax) digits, and would be rounded; "
                        + "send it with an exponent if it may be (1.5e3), or as a string")
            }
            return .decimal(digits)
        }
        guard let number = Double(digits), number.isFinite else {
            throw .badRequest("\(field): the number \(digits.prefix(80)) is beyond any column's range")
        }
        return .double(number)
    }

    static func isBinary(_ members: [JSONObjectField]) -> Bool {
        members.count == 1 && (members[0].name == "base64" || members[0].name == "$binary")
    }

    private static func binary(_ member: JSONObjectField, field: String) throws(HTTPProblem) -> SQLValue {
        guard case .string(let text) = member.value, let data = Data(base64Encoded: text) else {
            throw .badRequest("\(field).\(member.name) must be a string in base64")
        }
        return .bytes([UInt8](data))
    }
}

/// A validated schema, table or column name that is safe to use in SQL when quoted.
struct SQLIdentifier: Sendable, Hashable {
    static let charactersMax = 64

    @ExactText private(set) var name: String

    /// - Parameter field: The request field that holds the name, for error messages.
    init(_ name: some StringProtocol, field: String) throws(HTTPProblem) {
        guard !name.isEmpty else { throw .badRequest("\(field): a name is empty") }
        guard name.unicodeScalars.count <= SQLIdentifier.charactersMax else {
            throw .badRequest("\(field): the name '\(name.prefix(80))' is longer than 64 characters")
        }
        for scalar in name.unicodeScalars where !SQLIdentifier.isAllowed(scalar) {
            throw .badRequest(
                "\(field): the name '\(name)' has the character U+\(String(scalar.value, radix: 16, uppercase: true)); "
                    + "letters, digits, '_', '$', '-', '#', '@' and inner spaces are allowed")
        }
        guard name.first != " ", name.last != " " else {
            throw .badRequest("\(field): the name '\(name)' begins or ends with a space")
        }
        self.name = String(name)
    }

    var quoted: SQL { SQL(identifier: name) }

    /// MariaDB's identifiers are limited to Unicode's Basic Multilingual Plane.
    private static func isAllowed(_ scalar: Unicode.Scalar) -> Bool {
        switch scalar {
        case "a"..."z", "A"..."Z", "0"..."9", "_", "$", "-", "#", "@", " ": true
        default: scalar.value > 0x7F && scalar.value <= 0xFFFF && scalar.properties.isXIDContinue
        }
    }
}

/// A table named in a request: `schema.table`, or just `table` in the configured default schema.
struct QualifiedTable: Sendable, Hashable {
    let schema: SQLIdentifier?
    let table: SQLIdentifier

    init(_ text: String, field: String = "table") throws(HTTPProblem) {
        let parts = text.fields(separatedBy: ".")
        guard parts.count <= 2, let name = parts.last else {
            throw .badRequest("\(field): '\(text)' is neither a table nor database.table")
        }
        schema = parts.count == 2 ? try SQLIdentifier(parts[0], field: field) : nil
        table = try SQLIdentifier(name, field: field)
    }

    var quoted: SQL { schema.map { "\($0.quoted).\(table.quoted)" } ?? table.quoted }
}
