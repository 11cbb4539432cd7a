/// Decides from a statement's text where it may run. It is conservative: anything that is not certainly a read without
/// side effects goes to the leader. There is no grammar: the first word gives the kind, and later tokens can only make
/// the result stricter.
public struct StatementClassifier {
    private var scanner: SQLLexer
    let bytes: UnsafeRawBufferPointer
    /// The previous token, to recognise `name(` as a function call.
    var last: (kind: SQLToken.Kind, keyword: SQLKeyword?)?

    public static func summarize(_ bytes: UnsafeRawBufferPointer, dialect: SQLDialect) -> StatementClassification {
        var classifier = StatementClassifier(bytes, dialect: dialect)
        return classifier.run()
    }

    /// Whether the schema's tables differ from server to server, as in `information_schema`.
    public static func isSystemSchema(_ name: String) -> Bool { SQLKeyword.of(name.utf8) == .systemSchema }

    private init(_ bytes: UnsafeRawBufferPointer, dialect: SQLDialect) {
        self.bytes = bytes
        scanner = SQLLexer(bytes, dialect: dialect)
    }

    private mutating func run() -> StatementClassification {
        guard var summary = statement() else { return StatementClassification(verb: .other, route: .leader) }
        while endedBySemicolon, let another = statement() {
            summary.isSingle = false
            summary.route = max(summary.route, another.route)
            summary.effects.formUnion(another.effects)
            summary.consistency = another.consistency ?? summary.consistency
            summary.after = another.after ?? summary.after
            summary.durability = another.durability ?? summary.durability
            summary.softRange = summary.softRange ?? another.softRange
            summary.usesSetStatement = summary.usesSetStatement || another.usesSetStatement
            summary.syncsReads = summary.syncsReads == true || another.syncsReads == true ? true : nil
            summary.mayCreateTemporaryTables = summary.mayCreateTemporaryTables || another.mayCreateTemporaryTables
            // In a multi-statement command, the effects of the individual statements cannot be tracked.
            if summary.verb != .select || another.verb != .select { summary.verb = .other }
        }
        if !summary.isSingle, summary.route == .asBefore || summary.verb == .other { summary.route = .leader }
        return summary
    }

    private var endedBySemicolon = false

    /// The next token of this statement; nil at its end.
    mutating func advance() -> (token: SQLToken, keyword: SQLKeyword?)? {
        guard let token = scanner.next() else {
            endedBySemicolon = false
            return nil
        }
        if token.kind == .symbol(UInt8(ascii: ";")) {
            endedBySemicolon = true
            return nil
        }
        let keyword = token.kind == .word ? SQLKeyword.of(bytes[token.range]) : nil
        return (token, keyword)
    }

    mutating func statement() -> StatementClassification? {
        last = nil
        var first = advance()
        while first == nil, endedBySemicolon { first = advance() }
        while case .symbol(UInt8(ascii: "("))? = first?.token.kind { first = advance() }
        guard let first else { return nil }
        guard first.token.kind == .word, let keyword = first.keyword else {
            return rest(StatementClassification(verb: .other, route: .leader, effects: [.opaque, .writes]))
        }
        switch keyword {
        case .select, .with, .values: return query()
        case .set: return setStatement()
        case .show: return show()
        case .describe, .explain: return rest(StatementClassification(verb: .show, route: .leader))
        case .use, .help: return rest(StatementClassification(verb: .other, route: .anywhere))
        case .begin: return rest(StatementClassification(verb: .begin, route: .leader, effects: .endsTransaction))
        case .start: return start()
        case .commit: return rest(StatementClassification(verb: .commit, route: .leader))
        case .rollback: return rest(StatementClassification(verb: .rollback, route: .leader))
        case .savepoint, .release: return rest(StatementClassification(verb: .other, route: .leader))
        case .insert, .update, .delete, .replace:
            return rest(StatementClassification(verb: .atomicWrite, route: .leader, effects: .writes))
        case .truncate, .pureFunction:
            return rest(
                StatementClassification(verb: .atomicWrite, route: .leader, effects: [.writes, .endsTransaction]))
        case .create, .alter, .drop, .rename: return ddlStatement()
        case .kill: return kill(after: first.token.range.upperBound)
        case .do: return expressions()
        case .call:
            var summary = StatementClassification(verb: .other, route: .leader, effects: [.opaque, .writes])
            summary.mayCreateTemporaryTables = true
            return rest(summary)
        // The server does not report the locks and temporary tables that an EXECUTE creates.
        case .execute:
            return rest(
                StatementClassification(verb: .other, route: .leader, effects: [.opaque, .writes, .serverState]))
        case .lock:
            return rest(
                StatementClassification(
                    verb: .other, route: .leader, effects: [.tableLocks, .endsTransaction, .writes]))
        case .flush: return flush()
        case .unlock: return rest(StatementClassification(verb: .unlockTables, route: .leader))
        case .prepare, .handler, .xa:
            return rest(StatementClassification(verb: .other, route: .leader, effects: [.serverState, .writes]))
        case .deallocate: return rest(StatementClassification(verb: .other, route: .leader))
        default: return rest(StatementClassification(verb: .other, route: .leader, effects: [.opaque, .writes]))
        }
    }

    /// Consumes the rest of the statement, adding the effects that can occur in any kind of statement.
    mutating func rest(_ start: StatementClassification) -> StatementClassification {
        var summary = start
        while let (token, keyword) = advance() { note(token, keyword, &summary) }
        return summary
    }

    mutating func note(_ token: SQLToken, _ keyword: SQLKeyword?, _ summary: inout StatementClassification) {
        switch token.kind {
        case .userVariable: summary.effects.insert(.userVariables)
        case .executableComment, .broken: summary.effects.insert(.opaque)
        case .word:
            if keyword == .namedLock { summary.effects.insert(.serverState) }
            if keyword == .temporary || keyword == .call, summary.effects.contains(.opaque) {
                summary.mayCreateTemporaryTables = true
            }
        case .symbol(UInt8(ascii: "(")) where last?.keyword == .lastInsertID: summary.effects.insert(.lastInsertID)
        case .quotedName, .string, .number, .systemVariable, .symbol: break
        }
        last = (token.kind, keyword)
    }

    // MARK: Reads

    private mutating func query() -> StatementClassification {
        var summary = StatementClassification(verb: .select, route: .replica)
        while let (token, keyword) = advance() {
            if Self.forbidsReplica(token, keyword, after: last) { summary.route = max(summary.route, .leader) }
            switch token.kind {
            case .systemVariable:
                let variable = keywordOfVariable(token)
                // `@@warning_count` and `@@error_count` are the last statement's.
                summary.route = max(summary.route, variable == .lastStatementFunction ? .asBefore : .anywhere)
                if variable == .lastInsertID { summary.effects.insert(.lastInsertID) }
            case .symbol(UInt8(ascii: "(")):
                summary.route = max(summary.route, routeOfCall())
                if last?.keyword == .foundRows { summary.asksFoundRows = true }
            // As with SHOW, system schemas should describe the server on which the client writes.
            case .word where keyword == .systemSchema: summary.route = max(summary.route, .anywhere)
            case .quotedName where SQLKeyword.of(bytes[token.range].dropFirst().dropLast()) == .systemSchema:
                summary.route = max(summary.route, .anywhere)
            default: break
            }
            if keyword == .into || keyword == .next || keyword == .sequenceValue || token.kind == .executableComment {
                summary.effects.insert(.writes)
            }
            note(token, keyword, &summary)
        }
        return summary
    }

    private static func forbidsReplica(
        _ token: SQLToken, _ keyword: SQLKeyword?, after last: (kind: SQLToken.Kind, keyword: SQLKeyword?)?
    ) -> Bool {
        switch token.kind {
        case .userVariable, .executableComment, .broken: return true
        case .word: break
        case .quotedName, .string, .number, .systemVariable, .symbol: return false
        }
        switch keyword {
        case .for, .into, .procedure, .next, .previous, .returning, .foundRowsHint, .sequenceValue, .lock, .insert,
            .update, .delete, .call, .load, .handler:
            return true
        default: return false
        }
    }

    /// A parenthesis after a name is a function call. Only functions known to be pure may run on a replica.
    func routeOfCall() -> StatementRoute {
        guard let last else { return .replica }
        switch last.kind {
        case .quotedName: return .leader
        case .word:
            switch last.keyword {
            case .pureFunction, .beforeParenthesis, .select, .with, .values, .replace, .use, .timestamp, .only:
                return .replica
            case .lastStatementFunction, .foundRows: return .asBefore
            default: return .leader
            }
        case .string, .number, .userVariable, .systemVariable, .symbol, .executableComment, .broken: return .replica
        }
    }

    func keywordOfVariable(_ token: SQLToken) -> SQLKeyword? {
        let name = bytes[token.range].dropFirst(2)
        return SQLKeyword.of(name.lastIndex(of: UInt8(ascii: ".")).map { name[($0 + 1)...] } ?? name)
    }

    /// Classifies `DO …`, which only has effects through the functions that it calls.
    private mutating func expressions() -> StatementClassification {
        var summary = StatementClassification(verb: .other, route: .leader)
        while let (token, keyword) = advance() {
            if token.kind == .symbol(UInt8(ascii: "(")), routeOfCall() == .leader {
                summary.effects.insert(.opaque)
            }
            note(token, keyword, &summary)
        }
        return summary
    }

    private mutating func show() -> StatementClassification {
        var summary = StatementClassification(verb: .show, route: .anywhere)
        while let (token, keyword) = advance() {
            if keyword == .warnings || keyword == .errors { summary.route = .asBefore }
            note(token, keyword, &summary)
        }
        return summary
    }

    // MARK: Transactions and the session

    private mutating func start() -> StatementClassification {
        guard let second = advance() else { return StatementClassification(verb: .other, route: .leader) }
        guard second.keyword == .transaction else {
            return rest(StatementClassification(verb: .other, route: .leader, effects: [.opaque, .writes]))
        }
        var summary = StatementClassification(verb: .begin, route: .leader)
        var before: SQLKeyword?
        while let (token, keyword) = advance() {
            if before == .read, keyword == .only { summary.verb = .beginReadOnly }
            before = keyword
            note(token, keyword, &summary)
        }
        if summary.effects.contains(.opaque) { summary.verb = .begin }
        if summary.verb == .begin { summary.effects.insert(.endsTransaction) }
        return summary
    }

    private mutating func ddlStatement() -> StatementClassification {
        var summary = StatementClassification(verb: .atomicWrite, route: .leader, effects: .writes)
        while let (token, keyword) = advance() {
            if keyword == .temporary { summary.effects.insert(.temporaryTable) }
            note(token, keyword, &summary)
        }
        if !summary.effects.contains(.temporaryTable) { summary.effects.insert(.endsTransaction) }
        return summary
    }

    /// Classifies FLUSH. `WITH READ LOCK` and `FOR EXPORT` hold table locks until UNLOCK TABLES.
    private mutating func flush() -> StatementClassification {
        var summary = StatementClassification(verb: .other, route: .leader, effects: [.opaque, .writes])
        while let (token, keyword) = advance() {
            if keyword == .lock || keyword == .for { summary.effects.insert(.tableLocks) }
            note(token, keyword, &summary)
        }
        return summary
    }

    /// `KILL [HARD | SOFT] [CONNECTION | QUERY [ID]] number`
    private mutating func kill(after end: Int) -> StatementClassification {
        var summary = StatementClassification(verb: .other, route: .leader)
        summary.softRange = end..<end
        var isQuery = false
        while let (token, keyword) = advance() {
            switch (token.kind, keyword) {
            case (.word, .query?): isQuery = true
            case (.number, _):
                guard let id = UInt64(String(decoding: bytes[token.range], as: UTF8.self)) else { return rest(summary) }
                summary.verb = .kill(query: isQuery, id: id)
                summary.idRange = token.range
            case (.word, .hard?): summary.softRange = token.range
            case (.word, .soft?): summary.softRange = nil
            case (.word, .connection?): break
            default:
                (summary.verb, summary.idRange) = (.other, nil)
                return rest(summary)
            }
        }
        return summary
    }
}
