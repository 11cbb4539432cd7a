extension StatementClassifier {
    /// Classifies `SET …` by the variables that it assigns, and extracts the proxy's own `@wolfscale_…` settings.
    mutating func setStatement() -> StatementClassification {
        var summary = StatementClassification(verb: .set, route: .anywhere)
        var isFirst = true
        var onlyOurs = true
        var awaited: WritableKeyPath<StatementClassification, String?>?
        var depth = 0
        while let (token, keyword) = advance() {
            switch token.kind {
            case .word where isFirst && keyword == .transaction: summary.effects.insert(.nextTransaction)
            case .word where isFirst && keyword == .statement: return statementWithSettings()
            case .word where isFirst && keyword == .password:
                return rest(StatementClassification(verb: .atomicWrite, route: .leader, effects: .writes))
            case .word where isFirst && (keyword == .role || keyword == .default || matches(token, "PATH")):
                summary.effects.formUnion([.leaderOnly, .unreplayable])
            case .word where last?.keyword == .session && matches(token, "AUTHORIZATION"):
                summary.effects.insert(.changesAccount)
            case .word where keyword == .global: summary.effects.insert(.writes)
            case .word where keyword == .timestamp || keyword == .randomSeed:
                summary.effects.formUnion([.leaderOnly, .unreplayable])
            case .word where keyword == .sessionTrack: summary.effects.insert(.tracking)
            case .systemVariable:
                noteAssigned(token, &summary)
                let isTarget = last == nil || last?.kind == .symbol(UInt8(ascii: ","))
                if isTarget, depth == 0, isUntracked(token) { summary.effects.insert(.unreported) }
            case .symbol(UInt8(ascii: "(")):
                depth += 1
                if routeOfCall() > .anywhere { summary.effects.insert(.opaque) }
            // A subquery may call stored functions through a view or a table.
            case .word where depth > 0 && keyword == .beforeParenthesis && matches(token, "FROM"):
                summary.effects.insert(.opaque)
            case .symbol(UInt8(ascii: ")")): depth -= 1
            case .symbol(UInt8(ascii: ",")) where depth == 0: awaited = nil
            default: break
            }
            if token.kind == .userVariable, let path = Self.ownVariable(bytes[token.range]), depth == 0 {
                awaited = path
            } else if case .symbol(let sign) = token.kind, "=:,".utf8.contains(sign) {
            } else if let path = awaited {
                if case .string = token.kind {
                    summary[keyPath: path] = unquoted(token)
                } else if token.kind == .word || path == \.durability {
                    // A durability that is not a literal must be refused: ignoring it would leave commits unprotected.
                    summary[keyPath: path] = String(decoding: bytes[token.range], as: UTF8.self)
                } else {
                    onlyOurs = false
                }
                awaited = nil
            } else {
                onlyOurs = false
                note(token, keyword, &summary)
            }
            last = (token.kind, keyword)
            isFirst = false
        }
        if onlyOurs, summary.setsProxyVariables { summary.verb = .proxySetting }
        let atLeader: StatementSessionEffects = [
            .writes, .userVariables, .nextTransaction, .opaque, .unreplayable, .unreported, .tracking,
        ]
        if !summary.effects.isDisjoint(with: atLeader) { summary.route = .leader }
        return summary
    }

    private func matches(_ token: SQLToken, _ word: StaticString) -> Bool {
        SQLKeywordHashKey(bytes[token.range]) == SQLKeywordHashKey(word)
    }

    /// Classifies `SET STATEMENT name = value, … FOR …`, which is routed like the statement after FOR.
    private mutating func statementWithSettings() -> StatementClassification {
        var settings = StatementClassification(verb: .other, route: .replica)
        var previousWord = ""
        while let (token, keyword) = advance() {
            if keyword == .for {
                guard var summary = statement() else { break }
                summary.route = max(summary.route, settings.route)
                summary.effects.formUnion(settings.effects)
                summary.usesSetStatement = true
                summary.syncsReads = summary.syncsReads ?? settings.syncsReads
                return summary
            }
            if token.kind == .word || token.kind == .number {
                let word = String(decoding: bytes[token.range], as: UTF8.self).lowercased()
                settings.syncsReads =
                    WsrepSyncWait.syncsReads(variable: previousWord, value: word) ?? settings.syncsReads
                previousWord = word
            }
            // A change of tx_read_only goes to the leader, as do complex values, which drivers never send.
            let isPlain =
                switch token.kind {
                case .word: keyword != .readOnlyMode && keyword != .select
                case .string, .number, .symbol: token.kind != .symbol(UInt8(ascii: "("))
                case .quotedName, .userVariable, .systemVariable, .executableComment, .broken: false
                }
            if !isPlain { settings.route = .leader }
            note(token, keyword, &settings)
        }
        return StatementClassification(verb: .other, route: .leader, effects: [.opaque, .writes])
    }

    /// Whether this is `SET @@name = …`, which the server does not report, unlike `SET name` and `SET @@session.name`.
    private func isUntracked(_ token: SQLToken) -> Bool {
        let name = bytes[token.range].dropFirst(2)
        // Autocommit is known anyway, from the status flags of each response.
        return !name.contains(UInt8(ascii: ".")) && SQLKeyword.of(name) != .autocommit
    }

    /// Records the effects of assigning a system variable, as in `@@session.timestamp = …`.
    private func noteAssigned(_ token: SQLToken, _ summary: inout StatementClassification) {
        switch keywordOfVariable(token) {
        case .timestamp, .randomSeed: summary.effects.formUnion([.leaderOnly, .unreplayable])
        case .sessionTrack: summary.effects.insert(.tracking)
        default: break
        }
        let name = bytes[token.range].dropFirst(2)
        if name.count > 6, SQLKeyword.of(name.prefix(6)) == .global { summary.effects.insert(.writes) }
    }

    private static func ownVariable(_ name: Slice<UnsafeRawBufferPointer>) -> WritableKeyPath<
        StatementClassification, String?
    >? {
        switch String(decoding: name, as: UTF8.self).lowercased() {
        case "@wolfscale_consistency": \.consistency
        case "@wolfscale_after": \.after
        case "@wolfscale_durability": \.durability
        default: nil
        }
    }

    private func unquoted(_ token: SQLToken) -> String {
        String(decoding: bytes[(token.range.lowerBound + 1)..<(token.range.upperBound - 1)], as: UTF8.self)
    }
}

/// Extracts the lower-case names of the session system variables that a `SET` assigns.
///
/// Only needed for the rare statements whose effect the server does not report.
public enum SetVariableNameParser {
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
