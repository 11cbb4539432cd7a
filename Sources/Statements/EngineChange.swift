/// Recognises an `ALTER TABLE` that names a storage engine. The log does not show the table's earlier engine.
public enum EngineChange {
    public static func isIn(_ text: String, dialect: SQLDialect = []) -> Bool {
        var scanner: SQLScanner = SQLScanner(Array(text.utf8), dialect: dialect)
        var words: Set<String> = []
        while let token = scanner.next() {
            if token.kind == .word { words.insert(scanner.text(of: token).lowercased()) }
        }
        return words.isSuperset(of: ["alter", "table", "engine"])
    }
}
