/// Ways to break the path of a commit on purpose. Each is a mistake that an agent could well make.
enum DatabaseSabotage: String, CaseIterable, Sendable {
    /// Acknowledges what the log has, whether a majority has it or not. (I1)
    case acknowledgesBeforeQuorum
    /// Feeds the replica to the end of the log, not to the commit index. (I2)
    case servesUncommitted
    /// Opens the database before everything in the log is applied. (I3, I8)
    case opensBeforeApplied
    /// Promotes a database that was restarted within the term before it has again what it had proposed itself. Those entries are
    /// in the log and will be committed; their GTIDs would be used twice. (I8)
    case forgetsOwnProposals
    /// Opens the database without holding its commits. (I3)
    case forgetsToHold
    /// Stops a server that must step down politely, so that its waiters commit. (I5)
    case stopsPolitely
    /// Starts a server without cutting its tail. (I5)
    case keepsTail
    /// Follows without comparing the histories. (I6)
    case skipsInspection
    /// Takes for an orphan what the log has, and is not yet known here to be committed. (I6)
    case takesLateForOrphans
    /// Compares a database with a log that is still being refilled from the beginning. (I6)
    case comparesTooSoon
    /// Reconnects the capture at the end of the binlog, which the server takes as an ACK. (I7)
    case attachesAtEnd
    /// Takes a database for whole because the log has all its GTIDs. (I13)
    case trustsPositions
    /// Proposes again what the log has already. (I10)
    case forgetsWhatIsLogged
    /// Acknowledges to a restarted server what it acknowledged to the one before. (I7)
    case remembersOldServers
    /// Does not acknowledge again what was committed while nobody was attached. (I7)
    case forgetsOldAcknowledgements

    /// Lets every database that is in doubt wait for a copy, although there is none to copy. (I14)
    case waitsForACopyForever
    /// Trusts a follower that may lack a confirmed change, when all databases are in doubt. (I14)
    case trustsAnyDatabase
    /// Puts a DDL statement into the log while its primary skips syncs. (D1)
    case logsDDLUnsynced
    /// Gives a DDL statement to a replica that skips syncs. (D1)
    case appliesDDLUnsynced
    /// Promotes or demotes a server that skips syncs. (D1)
    case changesRoleUnsynced
    /// Purges the log through what a database has applied, not through what it has synced. (D2)
    case purgesUnsynced
    /// Lets a primary skip syncs whatever its replicas have stored. (D3)
    case needsNoReplica
    /// Resumes at the checkpoint when InnoDB's coordinates prove nothing. (I10)
    case guessesPosition

    /// Whether the bug concerns `database.durability = "log"`.
    var needsSkippedSyncs: Bool {
        [
            .logsDDLUnsynced, .appliesDDLUnsynced, .changesRoleUnsynced, .purgesUnsynced, .needsNoReplica,
            .guessesPosition,
        ]
        .contains(self)
    }

    /// Whether the bug shows only after a power cut of all hosts, which is otherwise rare.
    var needsBlackout: Bool { self == .waitsForACopyForever || self == .trustsAnyDatabase }

    /// Where to look first: the seed that found it when this was written.
    var likelySeed: UInt64 {
        switch self {
        case .acknowledgesBeforeQuorum, .servesUncommitted, .forgetsToHold, .stopsPolitely, .keepsTail,
            .opensBeforeApplied, .forgetsOwnProposals:
            1
        case .trustsPositions, .skipsInspection: 2
        case .forgetsWhatIsLogged, .attachesAtEnd: 4
        case .forgetsOldAcknowledgements: 10
        case .takesLateForOrphans: 22
        case .remembersOldServers: 24
        case .trustsAnyDatabase: 31
        case .comparesTooSoon: 49
        case .waitsForACopyForever: 102
        case .logsDDLUnsynced, .appliesDDLUnsynced, .changesRoleUnsynced, .purgesUnsynced, .needsNoReplica,
            .guessesPosition:
            1
        }
    }
}
