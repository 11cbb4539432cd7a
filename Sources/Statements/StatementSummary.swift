/// Where a statement may run, from the most to the least strict.
public enum StatementRoute: Int, Comparable, Sendable {
    /// A read without side effects: the local replica may answer it.
    case replica
    /// Without effects on data, but its answer may differ between members: the leader answers; without a leader any may.
    case anywhere
    /// It asks about the statement before it: where that one ran.
    case asBefore
    case leader

    public static func < (one: StatementRoute, other: StatementRoute) -> Bool { one.rawValue < other.rawValue }
}

/// What a statement does to its session beyond its answer, as far as it matters to a proxy.
public struct StatementEffects: OptionSet, Hashable, Sendable {
    public let rawValue: UInt32
    @inlinable public init(rawValue: UInt32) { self.rawValue = rawValue }

    /// Names a user variable (`@x`).
    @inlinable public static var userVariables: StatementEffects { StatementEffects(rawValue: 1 << 0) }
    @inlinable public static var temporaryTable: StatementEffects { StatementEffects(rawValue: 1 << 1) }
    /// HANDLER OPEN, GET_LOCK, PREPARE … FROM: state that lives in one server's session only.
    @inlinable public static var serverState: StatementEffects { StatementEffects(rawValue: 1 << 2) }
    /// CALL and whatever else may have done any of these unseen.
    @inlinable public static var opaque: StatementEffects { StatementEffects(rawValue: 1 << 3) }
    /// SET TRANSACTION: concerns the next transaction only, so the next statement must follow it.
    @inlinable public static var nextTransaction: StatementEffects { StatementEffects(rawValue: 1 << 4) }
    /// The session's reads must stay with the leader from now on: state that the proxy can't copy (SET timestamp, SET ROLE).
    @inlinable public static var leaderOnly: StatementEffects { StatementEffects(rawValue: 1 << 5) }
    /// Changes the session in a way that nobody can ask for, so it ends with the leader's connection: SET ROLE.
    @inlinable public static var untold: StatementEffects { StatementEffects(rawValue: 1 << 11) }
    /// SET SESSION AUTHORIZATION, from MariaDB 12 on.
    @inlinable public static var changesAccount: StatementEffects { StatementEffects(rawValue: 1 << 13) }
    /// Changes what the server tracks for the client.
    @inlinable public static var tracking: StatementEffects { StatementEffects(rawValue: 1 << 6) }
    /// `SET @@name = …`: the server does not tell the new value, but can be asked (``AssignedVariables``).
    @inlinable public static var unreported: StatementEffects { StatementEffects(rawValue: 1 << 12) }
    /// May change rows or definitions; one that names the reason for a GTID.
    @inlinable public static var writes: StatementEffects { StatementEffects(rawValue: 1 << 7) }
    /// LOCK TABLES: until they are unlocked the server judges every statement by them.
    @inlinable public static var tableLocks: StatementEffects { StatementEffects(rawValue: 1 << 8) }
    /// Commits the transaction before it, whatever that was: BEGIN, LOCK TABLES, definitions.
    @inlinable public static var endsTransaction: StatementEffects { StatementEffects(rawValue: 1 << 9) }
    /// Asks for the number that the session's last insert was given. Of a session: there is such a number.
    @inlinable public static var lastInsertID: StatementEffects { StatementEffects(rawValue: 1 << 10) }
}

/// What kind of statement a command is; of several the first counts, and ``StatementSummary/isSingle`` is false.
public enum StatementVerb: Equatable, Sendable {
    case select
    /// INSERT, UPDATE, DELETE, REPLACE, and definitions of data: one statement that is done wholly or not at all.
    case atomicWrite
    case begin
    case beginReadOnly
    case commit
    case rollback
    case unlockTables
    case set
    case show
    case kill(query: Bool, id: UInt64)
    /// Only `SET @wolfscale_… = …`: meant for the proxy.
    case proxySetting
    case other
}

/// What the proxy knows of a command's text. Made by ``StatementClassifier``.
public struct StatementSummary: Equatable, Sendable {
    public var verb: StatementVerb
    public var route: StatementRoute
    public var effects: StatementEffects = []
    public var isSingle = true
    /// `SET STATEMENT … FOR …`: the server tells the temporary values as if the session had them from now on.
    public var hasOwnSettings = false
    /// Whether `SET STATEMENT wsrep_sync_wait = …` asks for a fresh read; nil without it.
    public var syncsReads: Bool?
    /// CALL and what was not looked at: temporary tables may have come into being unseen.
    public var mayMakeTables = false
    /// FOUND_ROWS(): a statement that failed leaves what it tells as it was.
    public var asksFoundRows = false
    /// `SET @wolfscale_consistency = …`.
    public var consistency: String?
    /// `SET @wolfscale_after = …`.
    public var after: String?
    /// For KILL: where in the text the number stands.
    public var idRange: Range<Int>?
    /// For a KILL that is not SOFT: where that word belongs, in the place of HARD if that is there.
    public var softRange: Range<Int>?

    public init(
        verb: StatementVerb, route: StatementRoute, effects: StatementEffects = [], isSingle: Bool = true
    ) {
        self.verb = verb
        self.route = route
        self.effects = effects
        self.isSingle = isSingle
    }

    /// Whether the next transaction has come with it for certain, whatever tables it is about.
    public var endsWaitForTransaction: Bool {
        switch verb {
        case .atomicWrite, .begin, .beginReadOnly, .commit, .rollback: isSingle
        case .select, .unlockTables, .set, .show, .kill, .proxySetting, .other: false
        }
    }

    /// For what was not looked at: too long, or in a character set in which quotes can't be told by their bytes.
    public static let unknown = {
        var summary = StatementSummary(verb: .other, route: .leader, effects: [.opaque, .writes], isSingle: false)
        summary.mayMakeTables = true
        return summary
    }()
}
