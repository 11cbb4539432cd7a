/// A parsed write request, validated as far as possible without the database.
enum APIWriteRequest: Sendable, Hashable {
    case insert(Insert)
    case update(Update)
    case delete(Delete)
    case ddl(DDLStatement)
    case transaction([APITransactionStep])

    struct Insert: Sendable, Hashable {
        var table: QualifiedTable
        /// The columns to insert. If empty, a row of defaults is inserted.
        var values: [ColumnValuePair]
    }

    struct Update: Sendable, Hashable {
        var table: QualifiedTable
        /// The columns to assign. Never empty.
        var set: [ColumnValuePair]
        /// The column values that select the rows to update. Never empty.
        var whereKey: [ColumnValuePair]
    }

    struct Delete: Sendable, Hashable {
        var table: QualifiedTable
        /// The column values that select the rows to delete. Never empty.
        var whereKey: [ColumnValuePair]
    }

    /// The kind of write. The raw value is the last segment of its path, as in `/write/insert`.
    enum WriteKind: String, CaseIterable {
        case insert
        case update
        case delete
        case ddl
        case transaction
    }

    /// Reads the body of `POST /write/<form>`.
    init(_ form: WriteKind, body: JSONValue) throws(HTTPProblem) {
        let fields = try JSONRequestFields(body)
        switch form {
        case .insert: self = .insert(try Insert(fields))
        case .update: self = .update(try Update(fields))
        case .delete: self = .delete(try Delete(fields))
        case .ddl:
            try fields.allow(["ddl"])
            self = .ddl(try DDLStatement(try fields.string("ddl")))
        case .transaction: self = .transaction(try APITransactionStep.list(fields))
        }
    }

    init(_ form: WriteKind, body: [UInt8]) throws(HTTPProblem) { try self.init(form, body: try JSONValue(body: body)) }
}

extension APIWriteRequest.Insert {
    init(_ fields: JSONRequestFields) throws(HTTPProblem) {
        try fields.allow(["table", "values"])
        self.init(table: try fields.table(), values: try fields.columns("values"))
    }
}

extension APIWriteRequest.Update {
    init(_ fields: JSONRequestFields) throws(HTTPProblem) {
        try fields.allow(["table", "set", "where_key"])
        self.init(
            table: try fields.table(), set: try fields.columns("set", mayBeEmpty: false),
            whereKey: try fields.whereKey())
    }
}

extension APIWriteRequest.Delete {
    init(_ fields: JSONRequestFields) throws(HTTPProblem) {
        try fields.allow(["table", "where_key"])
        self.init(table: try fields.table(), whereKey: try fields.whereKey())
    }
}

/// One step of `POST /write/transaction`: a structured insert, update or delete, or a SQL statement.
struct APITransactionStep: Sendable, Hashable {
    enum Mutation: Sendable, Hashable {
        case insert(APIWriteRequest.Insert)
        case update(APIWriteRequest.Update)
        case delete(APIWriteRequest.Delete)
        case statement(DMLStatement)
    }

    static let countMax = 1_000

    var mutation: Mutation
    /// The transaction is rolled back unless the operation affects exactly this many rows.
    var expectRows: UInt64?

    /// The table that the step changes; nil for a statement.
    var table: QualifiedTable? {
        switch mutation {
        case .insert(let insert): insert.table
        case .update(let update): update.table
        case .delete(let delete): delete.table
        case .statement: nil
        }
    }

    /// Parses the request body `{"operations": […]}`.
    static func list(_ fields: JSONRequestFields) throws(HTTPProblem) -> [APITransactionStep] {
        try fields.allow(["operations"])
        guard case .array(let elements) = try fields.required("operations") else {
            throw .badRequest("The field 'operations' must be an array.")
        }
        guard (1...countMax).contains(elements.count) else {
            throw .badRequest("A transaction has 1 to \(countMax) operations, not \(elements.count).")
        }
        var operations: [APITransactionStep] = []
        for (index, element) in elements.enumerated() {
            do throws(HTTPProblem) {
                operations.append(try APITransactionStep(try JSONRequestFields(element, subject: "It")))
            } catch {
                throw error.at(operation: index)
            }
        }
        return operations
    }

    private init(_ fields: JSONRequestFields) throws(HTTPProblem) {
        try fields.allow(["insert", "update", "delete", "sql", "params", "expect_rows"])
        let kinds = ["insert", "update", "delete", "sql"].filter { fields[$0] != nil }
        guard kinds.count == 1, let kind = kinds.first else {
            throw .badRequest("It must have one of the fields 'insert', 'update', 'delete' and 'sql'.")
        }
        try fields.allow(kind == "sql" ? ["sql", "params", "expect_rows"] : [kind, "expect_rows"])
        switch kind {
        case "insert": mutation = .insert(try APIWriteRequest.Insert(try fields.nested(kind)))
        case "update": mutation = .update(try APIWriteRequest.Update(try fields.nested(kind)))
        case "delete": mutation = .delete(try APIWriteRequest.Delete(try fields.nested(kind)))
        default:
            mutation = .statement(
                try DMLStatement(try fields.string("sql"), parameters: try fields.parameters("params")))
        }
        expectRows = try fields.optionalInteger("expect_rows", in: 0...UInt64(Int64.max))
    }

    init(_ mutation: Mutation) { self.mutation = mutation }
}

extension HTTPProblem {
    /// A copy of the problem that names the transaction's failed operation by its index.
    func at(operation index: Int) -> HTTPProblem {
        var problem = self
        problem.operation = index
        problem.detail = "operations[\(index)]: \(detail)"
        return problem
    }
}
