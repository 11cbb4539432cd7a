import ClusterCore
import MariaDBClient
import Statements

/// The output of `SHOW CREATE TABLE`, divided into its clauses, from which other statements for that table are built.
package struct CreateTableStatement: Sendable {
    struct Clause: Sendable {
        enum Kind { case column, primaryKey, uniqueKey, key, spatialKey, fullTextKey, vectorKey, foreignKey, other }

        var kind: Kind = .other
        var text: String = ""
        /// The name of the column, index or constraint.
        var name: String = ""
        /// The columns of an index, or those of a foreign key in its own table.
        var columns: [String] = []
        /// The table and the columns to which a foreign key refers.
        var parent: (table: TableName, columns: [String])?
        /// The unquoted words, such as `AUTO_INCREMENT`.
        var words: Set<String> = []

        var isIndex: Bool { ![.column, .foreignKey, .other].contains(kind) }
        var columnList: SQL { columns.map(SQL.init(identifier:)).joined(separator: ",") }
    }

    package let table: TableName
    package let text: String
    private(set) var clauses: [Clause] = []
    /// What follows the clauses: the engine, other options and the partitions.
    private(set) var options: String = ""
    /// See ``NonTableSchemaObject/implicitIndexes``.
    let implicitIndexes: [String]

    /// Nil for a sequence, and for any object that is no table.
    package init?(_ creation: NonTableSchemaObject) {
        guard let table = creation.qualifiedName else { return nil }
        self.init(creation.statement, of: table, implicitIndexes: creation.implicitIndexes ?? [])
    }

    package init?(_ statement: String, of table: TableName, implicitIndexes: [String] = []) {
        guard statement.hasPrefix("CREATE TABLE ") else { return nil }
        self.table = table
        self.implicitIndexes = implicitIndexes
        text = statement
        let bytes: [UInt8] = Array(text.utf8)
        var scanner: SQLScanner = SQLScanner(bytes, dialect: [])
        var (depth, start): (Int, Int) = (0, 0)
        while let token = scanner.next() {
            guard case .symbol(let symbol) = token.kind else { continue }
            if depth == 1, ",)".utf8.contains(symbol) {
                let clause: ArraySlice<UInt8> = bytes[start..<token.range.lowerBound].drop { $0 <= UInt8(ascii: " ") }
                clauses.append(Self.clause(Array(clause), in: table.schema))
                start = token.range.upperBound
            }
            if symbol == UInt8(ascii: "(") {
                if depth == 0 { start = token.range.upperBound }
                depth += 1
            } else if symbol == UInt8(ascii: ")") {
                depth -= 1
                guard depth == 0 else { continue }
                options = String(decoding: bytes[start...], as: UTF8.self)
                return
            }
        }
        return nil
    }

    private static func clause(_ bytes: [UInt8], in schema: String) -> Clause {
        var clause: Clause = Clause(text: String(decoding: bytes, as: UTF8.self))
        var scanner: SQLScanner = SQLScanner(bytes, dialect: [])
        // The quoted names outside of parentheses, and those within each outermost pair.
        var (names, lists, depth): ([String], [[String]], Int) = ([], [], 0)
        while let token = scanner.next() {
            switch token.kind {
            case .word: clause.words.insert(scanner.text(of: token))
            case .quotedName where depth == 0: names.append(scanner.text(of: token))
            case .quotedName: lists[lists.count - 1].append(scanner.text(of: token))
            case .symbol(UInt8(ascii: "(")):
                if depth == 0 { lists.append([]) }
                depth += 1
            case .symbol(UInt8(ascii: ")")): depth = max(0, depth - 1)
            default: continue
            }
        }
        (clause.name, clause.columns) = (names.first ?? "", lists.first ?? [])
        let kinds: [(prefix: String, kind: Clause.Kind)] = [
            ("`", .column), ("PRIMARY KEY", .primaryKey), ("UNIQUE KEY", .uniqueKey), ("KEY", .key),
            ("SPATIAL KEY", .spatialKey), ("FULLTEXT KEY", .fullTextKey), ("VECTOR KEY", .vectorKey),
        ]
        clause.kind = kinds.first { bytes.starts(with: $0.prefix.utf8) }?.kind ?? .other
        if clause.kind == .other, clause.words.contains("REFERENCES"), names.count > 1, lists.count > 1 {
            clause.kind = .foreignKey
            let parent: TableName = TableName(schema: names.count > 2 ? names[1] : schema, name: names[names.count - 1])
            clause.parent = (parent, lists[1])
        }
        return clause
    }

    var isInnoDB: Bool { options.hasPrefix(" ENGINE=InnoDB") }
    var primaryKey: Clause? { clauses.first { $0.kind == .primaryKey } }
    var foreignKeys: [Clause] { clauses.filter { $0.kind == .foreignKey } }

    /// Whether the table keeps its rows in the order in which they were written. DDL that adds an `AUTO_INCREMENT` column
    /// numbers them in that order.
    package var storesRowsAsWritten: Bool { !isInnoDB || primaryKey == nil }

    // MARK: Foreign keys

    package var hasForeignKeys: Bool { !foreignKeys.isEmpty }

    package func renamingForeignKeys(_ newName: (String) -> String) -> String {
        "CREATE TABLE "
            + definition(
                clauses.map { clause in
                    guard clause.kind == .foreignKey,
                        let rest = clause.text.after(prefix: "CONSTRAINT \(SQL(identifier: clause.name))")
                    else { return clause.text }
                    return "CONSTRAINT \(SQL(identifier: newName(clause.name)))" + rest
                })
    }

    // MARK: Building indexes after the rows

    /// The statements that take the full-text indexes off the empty table, and add them after its rows; nil unless the
    /// table has its own `FTS_DOC_ID` column. While it has such an index, InnoDB accepts only ascending values there.
    package var fullTextSuspension: (drop: String, additions: [String])? {
        let indexes: [Clause] = clauses.filter { $0.kind == .fullTextKey }
        guard isInnoDB, !indexes.isEmpty, clauses.contains(where: { $0.kind == .column && $0.name == "FTS_DOC_ID" })
        else { return nil }
        let alter: String = "ALTER TABLE \(table.quoted) "
        // InnoDB builds one full-text index at a time. For more, it would copy the rows, in the wrong order again.
        return (
            alter + indexes.map { "DROP INDEX \(SQL(identifier: $0.name))" }.joined(separator: ", "),
            indexes.map { alter + "ADD " + $0.text }
        )
    }

    /// The positions of the indexes that can be added after the rows, with the same definition as the result.
    ///
    /// - Parameter referenced: The column lists of this table to which foreign keys refer. Each needs its index throughout.
    func deferrableIndexes(referenced: [[String]]) -> [Int] {
        guard isInnoDB, !options.contains("SYSTEM VERSIONING") else { return [] }
        func lowercased(_ names: [String]) -> [String] { names.map { $0.lowercased() } }
        func columns(marked word: String) -> [String] {
            lowercased(clauses.filter { $0.kind == .column && $0.words.contains(word) }.map(\.name))
        }
        let primary: [String] = lowercased(primaryKey?.columns ?? [])
        let leading: [String] = (referenced.map(lowercased) + columns(marked: "AUTO_INCREMENT").map { [$0] })
            .filter { !primary.starts(with: $0) }.compactMap(\.first)
        let virtual: Set<String> = Set(columns(marked: "VIRTUAL"))
        func isDeferrable(_ index: Clause) -> Bool {
            // Without a primary key, InnoDB stores the rows in a unique index.
            (index.kind == .key || index.kind == .spatialKey || index.kind == .uniqueKey && !primary.isEmpty)
                && index.words.isDisjoint(with: ["HASH", "OVERLAPS"]) && index.name != "FTS_DOC_ID_INDEX"
                && virtual.isDisjoint(with: lowercased(index.columns))
                && !leading.contains(lowercased(index.columns).first ?? "")
        }
        // The server lists full-text indexes last, and others as they were added. So only the last ones can wait.
        let indexes: [Int] = clauses.indices.filter { clauses[$0].isIndex && clauses[$0].kind != .fullTextKey }
        let deferred: [Int] = indexes.reversed().prefix { isDeferrable(clauses[$0]) }.reversed()
        // Adding the foreign keys would replace an implicit index that is already there.
        return indexes.dropLast(deferred.count).contains { isImplicit(clauses[$0]) } ? [] : deferred
    }

    /// Creates the table without these indexes and without its foreign keys, in place of an empty one.
    func replacement(without deferred: [Int]) -> String {
        let kept: [Clause] = clauses.indices.filter { !deferred.contains($0) }.map { clauses[$0] }
        return "CREATE OR REPLACE TABLE " + definition(kept.filter { $0.kind != .foreignKey }.map(\.text))
    }

    /// Alternative ways to complete a ``replacement(without:)``, the most exact first.
    func completions(adding deferred: [Int]) -> [[String]] {
        let indexes: [Clause] = deferred.map { clauses[$0] }
        func addition(_ clauses: [String]) -> String {
            "ALTER TABLE \(table.quoted) " + clauses.map { "ADD " + $0 }.joined(separator: ", ")
        }
        let exact: (clauses: [String], cleanup: [String]) = keepingImplicit(indexes + foreignKeys)
        return [
            [addition(exact.clauses) + ", ALGORITHM=INPLACE"] + exact.cleanup,
            [addition((indexes + foreignKeys).map(\.text))],
        ]
    }

    // MARK: Implicit indexes

    /// Alternative ways to create the table, the most exact first.
    var creations: [[String]] {
        if implicitIndexes.isEmpty { return [[text]] }
        let exact: (clauses: [String], cleanup: [String]) = keepingImplicit(clauses)
        return [["CREATE TABLE " + definition(exact.clauses)] + exact.cleanup, [text]]
    }

    /// Only a foreign key makes an implicit index, and the last one on those columns gives it its name and its place. So a
    /// foreign key with the index's name stands in for it. If the table has none, `cleanup` drops the stand-in again.
    private func keepingImplicit(_ wanted: [Clause]) -> (clauses: [String], cleanup: [String]) {
        var keys: [Clause] = wanted.filter { $0.kind == .foreignKey }
        var standIns: [SQL] = []
        let others: [String] = wanted.filter { $0.kind != .foreignKey }.map { clause in
            guard isImplicit(clause) else { return clause.text }
            if let own = keys.firstIndex(where: { $0.name.exact == clause.name.exact && $0.columns == clause.columns })
            {
                return keys.remove(at: own).text
            }
            let name: SQL = SQL(identifier: clause.name)
            standIns.append("DROP FOREIGN KEY \(name)")
            return
                "CONSTRAINT \(name) FOREIGN KEY (\(clause.columnList)) REFERENCES wolfscale_none (\(clause.columnList))"
        }
        let cleanup: String = "ALTER TABLE \(table.quoted) \(standIns.joined(separator: ", "))"
        return (keys.map(\.text) + others, standIns.isEmpty ? [] : [cleanup])
    }

    private func isImplicit(_ clause: Clause) -> Bool {
        clause.kind == .key && implicitIndexes.contains { $0.exact == clause.name.exact }
    }

    private func definition(_ clauses: [String]) -> String {
        "\(table.quoted) (\n  \(clauses.joined(separator: ",\n  "))\n)\(options)"
    }
}
