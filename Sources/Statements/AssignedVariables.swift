/// Extracts the lower-case names of the session system variables that a `SET` assigns.
///
/// Only needed for the rare statements whose effect the server does not report.
public enum AssignedVariables {
    /// - Returns: The assigned variables; nil unless `text` is a single `SET`. For `SET STATEMENT … FOR …`, these are
    ///   the temporary assignments before FOR.
    public static func names(in text: UnsafeRawBufferPointer, dialect: SQLDialect = []) -> Set<String>? {
        var lexer = SQLLexer(text, dialect: dialect)
        func word(_ token: SQLToken) -> String {
            let bytes = text[token.range]
            return String(decoding: token.kind == .quotedName ? bytes.dropFirst().dropLast() : bytes, as: UTF8.self)
                .lowercased()
        }
        guard let first = lexer.next(), word(first) == "set" else { return nil }
        var names: Set<String> = []
        var (depth, isTarget, isGlobal, isTemporary, isFirst) = (0, true, false, false, true)
        while let token = lexer.next() {
            defer { isFirst = false }
            switch token.kind {
            case .symbol(UInt8(ascii: "(")): depth += 1
            case .symbol(UInt8(ascii: ")")): depth -= 1
            case .symbol(UInt8(ascii: ",")) where depth == 0: isTarget = true
            case .symbol(UInt8(ascii: ";")): return lexer.next() == nil ? names : nil
            case .broken, .executableComment: return nil
            case .word, .quotedName:
                guard depth == 0 else { continue }
                let name = word(token)
                if isFirst, name == "statement" { isTemporary = true; continue }
                if isTemporary, name == "for" { return names }
                guard isTarget else { continue }
                switch name {
                case "global": isGlobal = true
                case "session", "local": isGlobal = false
                default:
                    isTarget = false
                    // NAMES, TRANSACTION and the like are not variable names, and the server reports their effects.
                    if !isGlobal, !["names", "character", "charset", "transaction"].contains(name) {
                        names.insert(name)
                    }
                }
            case .systemVariable where isTarget && depth == 0:
                isTarget = false
                let parts = word(token).dropFirst(2).split(separator: ".").map { $0.filter { $0 != "`" } }
                if parts.first != "global", let name = parts.last { names.insert(name) }
            case .userVariable: if depth == 0 { isTarget = false }
            case .string, .number, .systemVariable, .symbol: break
            }
        }
        return isTemporary ? nil : names
    }
}
