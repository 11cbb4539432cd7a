import ClusterCore
import Foundation
import Logging
import ReplicatedLog
import Testing

@testable import Platform
@testable import Replication

@Suite struct StateStoreTests {
    private let folder = NSTemporaryDirectory() + "wolfscale-state-\(UUID().uuidString)"
    private var path: String { folder + "/state.sqlite" }

    init() throws { try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true) }

    @Test func remembersHowFarTheDatabaseHadCome() throws {
        #expect(try NodeStateStore(path: path).loadApplied() == AppliedPosition())
        let position = try #require(GTIDPosition("0-1-40,1-2-9"))
        try NodeStateStore(path: path).save(AppliedPosition(lsn: LSN(40), position: position))
        #expect(try NodeStateStore(path: path).loadApplied() == AppliedPosition(lsn: LSN(40), position: position))
    }

    /// The release before kept term, vote, identity and memberships here.
    @Test func handsOverWhatAnOlderReleaseKeptOfTheLog() throws {
        let old = try SQLite(path: path)
        try old.execute(
            """
            PRAGMA application_id = \(NodeStateSchema.applicationID);
            CREATE TABLE grdb_migrations (identifier TEXT NOT NULL PRIMARY KEY)
            """)
        try NodeStateSchema.migrate(old, through: 1)
        let membership = Membership([Member(id: "db-1", number: NodeNumber(2), role: .voter, address: "a:1")])
        let body = try JSONEncoder().encode(membership)
        try old.execute(
            """
            INSERT INTO hard_state VALUES (1, 7, 3);
            INSERT INTO identity VALUES (1, 'shop', 'c-1', 'db-1', 2, x'00ff');
            INSERT INTO progress (id, committed_lsn) VALUES (1, 50);
            """)
        for lsn in [40, 60] {
            try old.run("INSERT INTO membership VALUES (?, ?)", [.integer(Int64(lsn)), .bytes([UInt8](body))])
        }
        _ = consume old

        let store = try NodeStateStore(path: path)
        let found = try #require(try store.previousLog(named: LogIncarnationID(9)))
        #expect(
            found.log == LogIncarnationID(9) && found.hardState == HardState(term: Term(7), votedFor: NodeNumber(3)))
        #expect(
            found.identity
                == MemberIdentity(
                    clusterName: "shop", clusterID: "c-1", nodeID: "db-1", number: NodeNumber(2),
                    clusterSecret: [0, 255]))
        #expect(
            found.membership
                == MembershipRecord(position: RaftLogPosition(lsn: LSN(40), term: Term(7)), membership: membership))
        #expect(found.told?.position.lsn == LSN(60))
        try store.forgetPreviousLog()
        #expect(try store.previousLog(named: LogIncarnationID(9)) == nil)
        try store.save(AppliedPosition(lsn: LSN(3)))
        #expect(try store.loadApplied().lsn == LSN(3))
    }

    /// As `sqlite3 state.sqlite .dump` shows it. Released migrations never change: both ways must lead to the same tables.
    @NodeLoop @Test func readsTheStateOfTheReleaseBefore() throws {
        let old = try SQLite(path: path)
        try old.execute(
            """
            PRAGMA application_id = 1464814662;
            CREATE TABLE grdb_migrations (identifier TEXT NOT NULL PRIMARY KEY);
            INSERT INTO grdb_migrations VALUES
                ('1: first layout'), ('2: term, vote and identity are with the log');
            CREATE TABLE value (key TEXT PRIMARY KEY, value BLOB NOT NULL) STRICT, WITHOUT ROWID;
            INSERT INTO value VALUES ('removals', CAST('{"members":["db1"],"removed":{"db3":803217900}}' AS BLOB));
            CREATE TABLE event (
                id INTEGER PRIMARY KEY AUTOINCREMENT, time_ms INTEGER NOT NULL, kind TEXT NOT NULL,
                reason TEXT NOT NULL, details TEXT NOT NULL, term INTEGER, lsn INTEGER) STRICT;
            INSERT INTO event VALUES (1, 12500, 'failover', 'leader lost', '{"from":"1"}', 9, 77);
            CREATE TABLE progress (
                id INTEGER PRIMARY KEY CHECK (id = 1), applied_lsn INTEGER NOT NULL,
                applied_position TEXT NOT NULL) STRICT;
            INSERT INTO progress VALUES (1, 40, '0-1-40');
            """)
        _ = consume old
        let store = try NodeStateStore(path: path)
        try store.forgetPreviousLog()
        #expect(
            try store.loadApplied() == AppliedPosition(lsn: LSN(40), position: try #require(GTIDPosition("0-1-40"))))
        #expect(try store.events(last: 9).count == 1)
        #expect(
            MemberCertificateRevoker(
                history: NodeEventAndStateWriter(store, logger: Logger(label: "test")), logger: Logger(label: "test")
            ).all.keys.sorted() == ["db3"])
        let new = try NodeStateStore(path: folder + "/new.sqlite")
        try new.forgetPreviousLog()
        #expect(try columns(store) == columns(new), "a released migration was changed; add another one instead")
    }

    private func columns(_ store: NodeStateStore) throws -> [[SQLite.Value]] {
        try store.read { db in
            try db.run(
                """
                SELECT t.name, c.* FROM sqlite_master t, pragma_table_info(t.name) c WHERE t.type = 'table'
                ORDER BY t.name, c.cid
                """)
        }
    }

    @Test func keepsValuesByKey() throws {
        let store = try NodeStateStore(path: path)
        try store.set("token", to: [1, 2, 3])
        #expect(try store.value("token") == [1, 2, 3])
        try store.set("token", to: nil)
        #expect(try store.value("token") == nil)
    }

    @Test func eventHistoryIsBounded() throws {
        let store = try NodeStateStore(path: path)
        for number in 1...NodeStateStore.eventsMax + 250 {
            try store.record(
                NodeHistoryEvent(time: Date(timeIntervalSince1970: Double(number)), kind: "probe", reason: "\(number)"))
        }
        let all = try store.events(last: .max)
        #expect(all.count <= NodeStateStore.eventsMax)
        #expect(all.count >= NodeStateStore.eventsMax - 100)
        #expect(all.last?.reason == "\(NodeStateStore.eventsMax + 250)")
        let event = NodeHistoryEvent(
            time: Date(timeIntervalSince1970: 12.5), kind: "failover", reason: "leader lost",
            term: Term(9), lsn: LSN(77))
        try store.record(event)
        #expect(try store.events(last: 1) == [event])
    }

    @Test @NodeLoop func auditRecordsAreKeptButDoNotDisplaceTheTimeline() async throws {
        let store = try NodeStateStore(path: path)
        let history = NodeEventAndStateWriter(store, logger: Logger(label: "test"))
        history.record("cluster", "db2 stopped answering")
        for _ in 0..<60 { history.record("access", "POST /backup") }
        #expect(history.recent.map(\.kind) == ["cluster"])
        let all: [NodeHistoryEvent] = await history.events(last: 100)
        let timeline: [NodeHistoryEvent] = await history.events(last: 1, excluding: "access")
        #expect(all.count == 61 && timeline.map(\.kind) == ["cluster"])
        let restarted = NodeEventAndStateWriter(store, logger: Logger(label: "test"))
        #expect(restarted.recent.map(\.kind) == ["cluster"])
    }

    @Test func durableAndRelaxedWritesShareOneConnection() throws {
        let store = try NodeStateStore(path: path)
        try store.save(AppliedPosition(lsn: LSN(5)))
        try store.set("key", to: [1])
        #expect(try SQLite(path: path).run("PRAGMA journal_mode") == [[.text("wal")]])
    }

    @Test func refusesTheDatabaseOfSomethingElse() throws {
        let other = try SQLite(path: path)
        try other.execute("CREATE TABLE cat (name TEXT)")
        _ = consume other
        #expect(throws: NodeStateStoreError.foreignFile(path: path)) { try NodeStateStore(path: path) }
    }

    @Test func refusesWhatIsNoDatabase() throws {
        try Data("this is a letter to my aunt, and no database at all".utf8).write(to: URL(fileURLWithPath: path))
        #expect(throws: NodeStateStoreError.foreignFile(path: path)) { try NodeStateStore(path: path) }
    }

    @Test func refusesTheStateOfANewerVersion() throws {
        _ = try NodeStateStore(path: path)
        let queue = try SQLite(path: path)
        try queue.execute("INSERT INTO grdb_migrations VALUES ('99: from the future')")
        _ = consume queue
        #expect(throws: NodeStateStoreError.newer(path: path)) { try NodeStateStore(path: path) }
    }
}
