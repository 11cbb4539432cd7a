import ClusterCore
import Foundation
import LabSupport
import MariaDBClient
import Platform
import Testing

@testable import DataTransfer
@testable import Galera

/// A copy by SQL between two ordinary servers. `CopyDifferentialTests` adds Galera, the log and restores.
@Suite struct FaithfulCopyTests {
    private static let largeTables = [
        "CREATE TABLE parents (id INT PRIMARY KEY, code CHAR(128), other INT, UNIQUE (code), KEY (other))",
        "INSERT INTO parents SELECT seq, SHA2(seq, 512), seq FROM seq_1_to_9000",
        """
        CREATE TABLE children (id INT PRIMARY KEY, a INT, b INT, code CHAR(128), note TEXT, FOREIGN KEY (a) REFERENCES parents (id), \
        KEY (b), CONSTRAINT named FOREIGN KEY (code) REFERENCES parents (code), FOREIGN KEY (b) REFERENCES parents (id), FULLTEXT (note))
        """,
        "INSERT INTO children SELECT id, id, id, code, code FROM parents",
        "CREATE TABLE versioned (a INT, KEY (a), KEY twin (a), KEY down (a DESC)) WITH SYSTEM VERSIONING",
        "CREATE SEQUENCE spent MAXVALUE 2 NOCACHE", "DO NEXTVAL(spent), NEXTVAL(spent)",
    ]
    /// Each replaces an implicit index, or stands beside an explicit one.
    private static let laterIndexes = "ALTER TABLE children ADD KEY (a, id), ADD KEY (b, id), ADD KEY (code, id)"

    @Test func laterStatementsHaveTheSameResultAtTheCopy() async throws {
        try await MariaDBServer.withServer(id: 1, options: ["--log-bin=binlog", "--default-time-zone=-05:00"]) {
            source in
            try await MariaDBServer.withServer(
                id: 2, options: ["--default-time-zone=-05:00", "--general-log", "--log-output=TABLE"]
            ) { target in
                let history = SchemaHistory.knownHazards
                try await source.sql(
                    "CREATE DATABASE shop; USE shop; " + (history.before + Self.largeTables).joined(separator: ";"))
                let announced = try await BlockingThread.run("test") { [login = source.login()] in
                    try SiteCopyLimits.ofViews(SQLSession(login))
                }
                #expect(announced == ["the invalid view shop.report; a placeholder keeps its name"])
                let notes = try await BlockingThread.run("test") { [from = source.login(), to = target.login()] in
                    let writer = try SiteCopyWriter(to: to, of: [to], serviceAccounts: [])
                    defer { writer.close() }
                    try SiteCopyReader(from).run(writer.write)
                    return writer.progress.leftOut
                }
                #expect(
                    notes.count == 1 && notes[0].hasPrefix("view shop.report") && notes[0].contains("placeholder"),
                    "\(notes)")
                let alterations = try await target.sql(
                    "SELECT argument FROM mysql.general_log WHERE argument LIKE '%ALTER TABLE%'")
                #expect(alterations.contains { $0[0].contains("`parents` ADD KEY `other`") }, "\(alterations)")
                let tables = ["visits", "offers", "sales", "orders", "lines_", "contacts", "parents", "children"]
                let script =
                    (history.after + [
                        Self.laterIndexes, "SELECT next_not_cached_value FROM spent", "SELECT * FROM sales",
                        "SHOW CREATE TABLE versioned",
                    ]
                    + tables.map { "SHOW CREATE TABLE \($0); CHECKSUM TABLE \($0)" }).joined(separator: ";")
                #expect(try await target.sql(script, database: "shop") == source.sql(script, database: "shop"))
            }
        }
    }

    @Test func onlyTheLastIndexesThatNothingNeedsAreDeferred() throws {
        func deferred(_ clauses: [String], referenced: [[String]] = [], implicit: [String]? = nil) throws -> [String] {
            var creation = NonTableSchemaObject(
                name: "table s.t",
                statement: "CREATE TABLE `t` (\n  \(clauses.joined(separator: ",\n  "))\n) ENGINE=InnoDB",
                settings: ["USE `s`"])
            creation.implicitIndexes = implicit
            let table = try #require(CreateTableStatement(creation))
            return table.deferrableIndexes(referenced: referenced).map { table.clauses[$0].name }
        }
        let (key, unique, plain) = ("PRIMARY KEY (`id`)", "UNIQUE KEY `u` (`a`)", "KEY `k,(` (`b`(4)) COMMENT '),'")
        #expect(try deferred([key, unique, plain, "FULLTEXT KEY `f` (`b`)"], referenced: [["id"]]) == ["u", "k,("])
        #expect(try deferred([unique, plain]) == ["k,("])
        #expect(try deferred([key, unique, plain], referenced: [["A"]]) == ["k,("])
        #expect(try deferred(["`b` int NOT NULL AUTO_INCREMENT", key, unique, plain]) == [])
        #expect(try deferred(["`a` int GENERATED ALWAYS AS (1) VIRTUAL", key, "KEY `v` (`a`)", plain]) == ["k,("])
        #expect(try deferred([key, "KEY `own` (`a`)", plain], referenced: [["a"]], implicit: ["own"]) == [])
    }

    @Test func twoRestoresOfOneBackupShareNoGTID() {
        let first = GaleraRestoreTarget.firstSequence(after: 42, at: Date(timeIntervalSince1970: 1_800_000_000))
        for last in [42, first + 5] {
            let second = GaleraRestoreTarget.firstSequence(after: last, at: Date(timeIntervalSince1970: 1_800_000_060))
            #expect(second >= first + 60 * 1_000_000)
        }
        #expect(GaleraRestoreTarget.firstSequence(after: first, at: Date(timeIntervalSince1970: 0)) > first)
    }

    @Test func aMeasuredTimeZoneBecomesAFileWithTheSameRules() throws {
        let folder = try Lab.makeFolder("zone")
        defer { try? FileManager.default.removeItem(atPath: folder) }
        let zone = try #require(SystemTimeZone("0:-18000,2215062000:-14400"))
        try Data(zone.zoneFile).write(to: URL(fileURLWithPath: folder + "/zone"))
        let times = try [2_215_061_999, 2_215_062_000].map {
            try Lab.run("date", ["-d", "@\($0)", "+%T"], environment: ["TZ": ":\(folder)/zone"]).output
        }
        #expect(times == ["01:59:59\n", "03:00:00\n"])
        #expect(SystemTimeZone("") == nil && SystemTimeZone("1:2:3") == nil)
    }
}
