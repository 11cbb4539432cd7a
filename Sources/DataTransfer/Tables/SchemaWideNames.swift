import ClusterCore
import MariaDBClient
import Statements

/// The names of a schema's foreign keys, or of its triggers. Each is unique in the schema, and stays with its table
/// when that is renamed. So a table that is restored beside its renamed original needs others.
package struct SchemaWideNames {
    private var taken: Set<String>
    private let ignoresCase: Bool

    private static let lengthMax: Int = 64

    package static func ofForeignKeys(in schema: String, _ session: SQLSession) throws(SQLError) -> SchemaWideNames {
        let names: [String] = try session.query(
            """
            SELECT CONSTRAINT_NAME FROM information_schema.REFERENTIAL_CONSTRAINTS \
            WHERE CONSTRAINT_SCHEMA = \(value: schema)
            """
        ).rows.compactMap { $0[0] }
        return SchemaWideNames(taken: Set(names.map { $0.lowercased() }), ignoresCase: true)
    }

    package static func ofTriggers(in schema: String, _ session: SQLSession) throws(SQLError) -> SchemaWideNames {
        let names: [String] = try session.query(
            "SELECT TRIGGER_NAME FROM information_schema.TRIGGERS WHERE EVENT_OBJECT_SCHEMA = \(value: schema)"
        ).rows.compactMap { $0[0] }
        return SchemaWideNames(taken: Set(names), ignoresCase: false)
    }

    /// Takes `name` if it is free, and otherwise a similar one.
    package mutating func claim(_ name: String) -> String {
        var candidate: String = name
        var number: Int = 0
        while !taken.insert(ignoresCase ? candidate.lowercased() : candidate).inserted {
            number += 1
            let suffix: String = "_restored" + (number == 1 ? "" : "\(number)")
            candidate = String(name.unicodeScalars.prefix(Self.lengthMax - suffix.count)) + suffix
        }
        return candidate
    }
}

extension NonTableSchemaObject {
    /// This trigger under another name in its schema; nil if its statement is not understood.
    package func renamingTrigger(to new: String) -> NonTableSchemaObject? {
        var bytes: [UInt8] = Array(statement.utf8)
        var scanner: SQLScanner = SQLScanner(bytes, dialect: [])
        func isWord(_ token: SQLToken?, _ word: String) -> Bool {
            token.map { $0.kind == .word && scanner.text(of: $0).uppercased() == word } ?? false
        }
        var token: SQLToken? = scanner.next()
        while token != nil, !isWord(token, "TRIGGER") { token = scanner.next() }
        token = scanner.next()
        if isWord(token, "IF") { for _ in ["NOT", "EXISTS", "the name"] { token = scanner.next() } }
        guard let first = token, let schema = qualifiedName?.schema else { return nil }
        // The name may be qualified.
        var end: Int = first.range.upperBound
        while let next = scanner.next(), !isWord(next, "BEFORE"), !isWord(next, "AFTER") {
            end = (next.kind == .symbol(UInt8(ascii: ".")) ? scanner.next() ?? next : next).range.upperBound
        }
        bytes.replaceSubrange(first.range.lowerBound..<end, with: SQL(identifier: new).text.utf8)
        var renamed: NonTableSchemaObject = self
        renamed.name = "trigger \(schema).\(new)"
        renamed.statement = String(decoding: bytes, as: UTF8.self)
        return renamed
    }
}
