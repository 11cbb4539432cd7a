import ClusterCore
import NIOCore
import Statements

/// What a logged statement does to scheduled events (`CREATE EVENT`).
///
/// A replica stores every event as `SLAVESIDE_DISABLED`, so only the statement shows which status the primary gave it.
public enum ScheduledEventStatement: Equatable, Sendable {
    /// - Parameter ifNotExists: The server logs such a statement even if the event exists.
    case create(TableName, isEnabled: Bool, ifNotExists: Bool)
    /// - Parameter isEnabled: Nil if the statement keeps the status.
    case alter(TableName, newName: TableName?, isEnabled: Bool?)
    case drop(TableName)
    case dropSchema(String)

    /// Parses a whole transaction. Nil unless it is a statement that succeeded, and can concern a scheduled event.
    public init?(_ events: ByteBuffer) {
        guard GTIDEvent(events)?.flags.contains(.standalone) == true else { return nil }
        var rest: ByteBuffer = events
        // The user variables of a schedule are logged before the statement.
        while let event = rest.readEvent() {
            guard event.header.type.isQuery else { continue }
            guard let query = QueryEvent(event.bytes), query.error == 0 else { return nil }
            self.init(Array(query.textBytes), in: query.schema, sqlMode: query.sqlMode)
            return
        }
        return nil
    }

    /// - Parameter schema: The statement's default schema.
    init?(_ text: [UInt8], in schema: String, sqlMode: UInt64 = 0) {
        var parser: ScheduledEventParser = ScheduledEventParser(text, schema: schema, sqlMode: sqlMode)
        guard let statement = parser.parse() else { return nil }
        self = statement
    }
}

/// Reads a statement that the server has accepted, so it checks no syntax.
private struct ScheduledEventParser {
    private var scanner: SQLScanner
    private let schema: String

    init(_ text: [UInt8], schema: String, sqlMode: UInt64) {
        scanner = SQLScanner(text, dialect: SQLDialect(sqlMode: sqlMode))
        self.schema = schema
    }

    mutating func parse() -> ScheduledEventStatement? {
        if skip("set", "statement") {
            while !skip("for") { if next() == nil { return nil } }
        }
        if skip("drop", "event") {
            skip("if", "exists")
            return eventName().map { .drop($0) }
        }
        if skip("drop", "database") || skip("drop", "schema") {
            skip("if", "exists")
            return identifier().map { .dropSchema($0) }
        }
        if skip("create", "or", "replace", "database") || skip("create", "or", "replace", "schema") {
            return identifier().map { .dropSchema($0) }
        }
        let isCreate: Bool = skip("create", "or", "replace") || skip("create")
        guard isCreate || skip("alter") else { return nil }
        skipDefiner()
        guard skip("event") else { return nil }
        let ifNotExists: Bool = skip("if", "not", "exists")
        guard let name = eventName() else { return nil }
        let (newName, isEnabled): (TableName?, Bool?) = clauses()
        return isCreate
            ? .create(name, isEnabled: isEnabled ?? true, ifNotExists: ifNotExists)
            : .alter(name, newName: newName, isEnabled: isEnabled)
    }

    /// Skips `DEFINER = user@host`. The host may be missing, and the user may be `CURRENT_USER()`.
    private mutating func skipDefiner() {
        guard skip("definer", "=") else { return }
        _ = next()
        skip("(", ")")
        var ahead: Self = self
        if ahead.next()?.kind == .userVariable { self = ahead }
    }

    /// Reads up to the status. The comment and the body come after it, and may contain any word.
    private mutating func clauses() -> (newName: TableName?, isEnabled: Bool?) {
        var newName: TableName?
        while !skip("do") {
            if skip("enable") { return (newName, true) }
            // `DISABLE ON SLAVE` says only that the event does not run on this node.
            if skip("disable", "on") { break }
            if skip("disable") { return (newName, false) }
            if skip("rename", "to") {
                newName = eventName()
            } else if next() == nil {
                break
            }
        }
        return (newName, nil)
    }

    private mutating func eventName() -> TableName? {
        guard let first = identifier() else { return nil }
        guard skip(".") else { return TableName(schema: schema, name: first) }
        return identifier().map { TableName(schema: first, name: $0) }
    }

    private mutating func identifier() -> String? { next().map(scanner.text) }

    /// The server blanks the `!` of an executable comment that it skips, so each one that is logged was executed.
    private mutating func next() -> SQLToken? {
        while let token = scanner.next() { if token.kind != .executableComment { return token } }
        return nil
    }

    /// Skips these unquoted words or symbols if they come next, and returns whether it did.
    @discardableResult
    private mutating func skip(_ keywords: String...) -> Bool {
        var ahead: Self = self
        for keyword in keywords {
            guard let token = ahead.next(), token.kind == .word || token.kind == .symbol(keyword.utf8.first ?? 0),
                scanner.text(of: token).lowercased() == keyword
            else { return false }
        }
        self = ahead
        return true
    }
}
