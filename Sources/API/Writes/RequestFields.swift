import Hummingbird
import MariaDBClient

/// Typed access to the fields of a JSON request body, with errors that name the field.
struct RequestFields {
    let members: [JSONMember]

    /// - Parameter place: How error messages refer to the object.
    init(_ json: JSONValue, place: String = "The body") throws(Problem) {
        guard case .object(let members) = json else {
            throw .badRequest("\(place) must be a JSON object, not \(json.kindName).")
        }
        self.members = members
    }

    /// Nil when the field is missing or null.
    subscript(name: String) -> JSONValue? {
        guard let member = members.first(where: { $0.name == name }), member.value != .null else { return nil }
        return member.value
    }

    /// Rejects any field not in `names`, because an unknown field is usually a typo.
    func allow(_ names: [String]) throws(Problem) {
        for member in members where !names.contains(member.name) {
            throw .badRequest(
                "The field '\(member.name)' is not known here; there are \(names.joined(separator: ", ")).")
        }
    }

    func string(_ name: String) throws(Problem) -> String {
        let value = try required(name)
        guard case .string(let text) = value else {
            throw .badRequest("The field '\(name)' must be a string, not \(value.kindName).")
        }
        return text
    }

    func nested(_ name: String) throws(Problem) -> RequestFields {
        try RequestFields(try required(name), place: "The field '\(name)'")
    }

    func table() throws(Problem) -> TableName { try TableName(try string("table")) }

    func columns(_ name: String, mayBeEmpty: Bool = true) throws(Problem) -> [ColumnValue] {
        let value = try required(name)
        guard case .object(let columns) = value else {
            throw .badRequest("The field '\(name)' must be an object of columns and values, not \(value.kindName).")
        }
        if columns.isEmpty, !mayBeEmpty { throw .badRequest("The field '\(name)' must name at least one column.") }
        var values: [ColumnValue] = []
        var seen: Set<String> = []
        for member in columns {
            let column = try Identifier(member.name, field: name)
            guard seen.insert(column.name.lowercased()).inserted else {
                throw .badRequest("The field '\(name)' names the column '\(column.name)' twice.")
            }
            let value = try SQLValue(member.value, field: "\(name).\(column.name)")
            values.append(ColumnValue(column: column, value: value))
        }
        return values
    }

    /// Parses `where_key`, the columns that select the rows. Objects and arrays are rejected, because they would be
    /// compared as text.
    func whereKey() throws(Problem) -> [ColumnValue] {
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
    func optionalString(_ name: String) throws(Problem) -> String? {
        self[name] == nil ? nil : try string(name)
    }

    /// An integer field within `range`; nil if it is missing or null.
    func optionalInteger<Number: FixedWidthInteger & Sendable>(
        _ name: String, in range: ClosedRange<Number>
    ) throws(Problem) -> Number? {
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
    ) throws(Problem) -> Choice? {
        guard let text = try optionalString(name) else { return nil }
        guard let choice = Choice(rawValue: text) else {
            let words = type.allCases.map { "\"\($0.rawValue)\"" }.joined(separator: ", ")
            throw .badRequest("The field '\(name)' must be one of \(words), not \"\(text.prefix(40))\".")
        }
        return choice
    }

    /// The bind parameters for a statement's `?` placeholders; empty if the field is missing or null.
    func parameters(_ name: String) throws(Problem) -> [SQLValue] {
        guard let value = self[name] else { return [] }
        guard case .array(let elements) = value else {
            throw .badRequest("The field '\(name)' must be an array, not \(value.kindName).")
        }
        guard elements.count <= RequestFields.parametersMax else {
            throw .badRequest("One statement takes at most \(RequestFields.parametersMax) values in '\(name)'.")
        }
        return try elements.indices.map { index throws(Problem) in
            try SQLValue(elements[index], field: "\(name)[\(index)]")
        }
    }

    /// The MariaDB protocol counts bind parameters in 16 bits.
    static let parametersMax = 65_535

    func required(_ name: String) throws(Problem) -> JSONValue {
        guard let member = members.first(where: { $0.name == name }) else {
            throw .badRequest("The field '\(name)' is missing.")
        }
        return member.value
    }
}

extension BigIntegers {
    /// Reads the `big_integers` query parameter. Returns nil if it is absent.
    init?(_ request: Request) throws(Problem) {
        guard let text = request.uri.queryParameters["big_integers"] else { return nil }
        guard let choice = BigIntegers(rawValue: String(text)) else {
            throw .badRequest("big_integers must be number or string, not '\(text.prefix(40))'.")
        }
        self = choice
    }
}

extension JSONValue {
    /// Parses a request body, reporting invalid JSON as 400 Bad Request.
    init(body: [UInt8]) throws(Problem) {
        do {
            self = try JSONParser.parse(body)
        } catch {
            throw .badRequest("The body is not JSON: \(error.description).")
        }
    }
}
