/// Where a statement may run, from the least to the most restrictive.
public enum StatementRoute: Int, Comparable, Sendable {
    /// A read without side effects: the local replica may answer it.
    case replica
    /// Changes no data, but its result may differ between members. The leader answers; without one, any member may.
    case anywhere
    /// The statement refers to the previous one, as SHOW WARNINGS does, so it runs on the same server.
    case asBefore
    case leader

    public static func < (one: StatementRoute, other: StatementRoute) -> Bool { one.rawValue < other.rawValue }
}

/// A statement's side effects on its session, as far as they matter for routing.
public struct StatementSessionEffects: OptionSet, Hashable, Sendable {
    public let rawValue: UInt32
    @inlinable public init(rawValue: UInt32) { self.rawValue = rawValue }

    /// Names a user variable (`@x`).
    @inlinable public static var userVariables: StatementSessionEffects { StatementSessionEffects(rawValue: 1 << 0) }
    @inlinable public static var temporaryTable: StatementSessionEffects { StatementSessionEffects(rawValue: 1 << 1) }
    /// HANDLER OPEN, GET_LOCK, PREPARE … FROM: state that lives in one server's session only.
    @inlinable public static var serverState: StatementSessionEffects { StatementSessionEffects(rawValue: 1 << 2) }
    /// The statement may have hidden side effects of any kind, as CALL does.
    @inlinable public static var opaque: StatementSessionEffects { StatementSessionEffects(rawValue: 1 << 3) }
    /// SET TRANSACTION: concerns the next transaction only, so the next statement must follow it.
    @inlinable public static var nextTransaction: StatementSessionEffects { StatementSessionEffects(rawValue: 1 << 4) }
    /// Pins the session's reads to the leader with state that the proxy cannot copy (SET timestamp, SET ROLE).
    @inlinable public static var leaderOnly: StatementSessionEffects { StatementSessionEffects(rawValue: 1 << 5) }
    /// Sets state that cannot be read back, such as SET ROLE, so the session ends with its leader connection.
    @inlinable public static var unreplayable: StatementSessionEffects { StatementSessionEffects(rawValue: 1 << 11) }
    /// SET SESSION AUTHORIZATION, from MariaDB 12 on.
    @inlinable public static var changesAccount: StatementSessionEffects { StatementSessionEffects(rawValue: 1 << 13) }
    /// Changes a `session_track_…` variable.
    @inlinable public static var tracking: StatementSessionEffects { StatementSessionEffects(rawValue: 1 << 6) }
    /// `SET @@name = …`: the server does not report the new value, but it can be queried (``SetVariableNameParser``).
    @inlinable public static var unreported: StatementSessionEffects { StatementSessionEffects(rawValue: 1 << 12) }
    /// The statement may change rows or the schema, and so produce a GTID.
    @inlinable public static var writes: StatementSessionEffects { StatementSessionEffects(rawValue: 1 << 7) }
    /// LOCK TABLES, which restricts every statement of the session until the tables are unlocked.
    @inlinable public static var tableLocks: StatementSessionEffects { StatementSessionEffects(rawValue: 1 << 8) }
    /// Implicitly commits any open transaction: BEGIN, LOCK TABLES and DDL.
    @inlinable public static var endsTransaction: StatementSessionEffects { StatementSessionEffects(rawValue: 1 << 9) }
    /// The statement reads LAST_INSERT_ID(). As connection state: an insert has set that value.
    @inlinable public static var lastInsertID: StatementSessionEffects { StatementSessionEffects(rawValue: 1 << 10) }
}

/// The kind of a statement. A multi-statement command is ``other``, unless all of its statements are SELECTs.
public enum StatementVerb: Equatable, Sendable {
    case select
    /// INSERT, UPDATE, DELETE, REPLACE or DDL: a single statement that takes effect completely or not at all.
    case atomicWrite
    case begin
    case beginReadOnly
    case commit
    case rollback
    case unlockTables
    case set
    case show
    case kill(query: Bool, id: UInt64)
    /// A SET that only assigns the proxy's `@wolfscale_…` variables.
    case proxySetting
    case other
}

/// What the proxy knows of a command's text. Made by ``StatementClassifier``.
public struct StatementClassification: Equatable, Sendable {
    public var verb: StatementVerb
    public var route: StatementRoute
    public var effects: StatementSessionEffects = []
    public var isSingle = true
    /// The command uses `SET STATEMENT … FOR …`, whose temporary values the server reports as if they were permanent.
    public var usesSetStatement = false
    /// Whether `SET STATEMENT wsrep_sync_wait = …` asks for a fresh read; nil without it.
    public var syncsReads: Bool?
    /// The command may create temporary tables unnoticed: a CALL, or a statement that was not classified.
    public var mayCreateTemporaryTables = false
    /// The statement calls FOUND_ROWS(), whose value a failed statement does not change.
    public var asksFoundRows = false
    /// The value assigned to `@wolfscale_consistency`.
    public var consistency: String?
    /// The GTID position assigned to `@wolfscale_after`.
    public var after: String?
    /// The value assigned to `@wolfscale_durability`.
    public var durability: String?
    /// For KILL: the byte range of the connection id.
    public var idRange: Range<Int>?
    /// For a KILL without SOFT: the byte range at which to insert SOFT, replacing HARD if present.
    public var softRange: Range<Int>?

    public init(
        verb: StatementVerb, route: StatementRoute, effects: StatementSessionEffects = [], isSingle: Bool = true
    ) {
        self.verb = verb
        self.route = route
        self.effects = effects
        self.isSingle = isSingle
    }

    public var setsProxyVariables: Bool { consistency != nil || after != nil || durability != nil }

    /// Whether the statement certainly consumes a pending SET TRANSACTION, whichever tables it uses.
    public var consumesSetTransaction: Bool {
        switch verb {
        case .atomicWrite, .begin, .beginReadOnly, .commit, .rollback: isSingle
        case .select, .unlockTables, .set, .show, .kill, .proxySetting, .other: false
        }
    }

    /// The worst-case summary for an unclassified statement: one that is too long, or whose character set can hide
    /// quotes in multibyte characters.
    public static let unknown = {
        var summary = StatementClassification(
            verb: .other, route: .leader, effects: [.opaque, .writes], isSingle: false)
        summary.mayCreateTemporaryTables = true
        return summary
    }()
}

/// A statement's unquoted words, parameter count and classification.
public struct TokenizedStatement {
    public let summary: StatementClassification
    /// The statement's words in upper case and in order, without quoted names and strings.
    public private(set) var words: [String] = []
    /// The number of `?` placeholders.
    public private(set) var parameterCount = 0

    public var firstWord: String? { words.first }

    public init(_ sql: String, dialect: SQLDialect) {
        var sql = sql
        var words: [String] = []
        var marks = 0
        summary = sql.withUTF8 { utf8 in
            let bytes = UnsafeRawBufferPointer(utf8)
            var lexer = SQLLexer(bytes, dialect: dialect)
            while let token = lexer.next() {
                if token.kind == .symbol(UInt8(ascii: "?")) { marks += 1 }
                guard token.kind == .word else { continue }
                words.append(String(decoding: bytes[token.range], as: UTF8.self).uppercased())
            }
            return StatementClassifier.summarize(bytes, dialect: dialect)
        }
        self.words = words
        parameterCount = marks
    }
}
