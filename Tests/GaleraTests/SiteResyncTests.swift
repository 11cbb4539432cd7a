import APIModel
import ClusterCore
import Foundation
import LabSupport
import MariaDBClient
import MariaDBWire
import NIOCore
import Platform
import Testing

@testable import DataTransfer
@testable import Galera
@testable import Orphans

/// Both halves of a resynchronisation, between two plain servers.
@Suite struct SiteResyncTests {
    @Test func everyKindOfDifferenceIsSavedAndRemoved() async throws {
        try await ResyncPair.with(Self.schema) { pair in
            let untouched: SiteResync.Progress = try await pair.resync().progress
            #expect(untouched.counts.copiedTables == 0 && untouched.counts.writtenRows == 0)
            #expect(try OrphanExportFolder.all(in: pair.exports).isEmpty)

            try await pair.primary.sql(Self.changesInTheGap, database: "shop")
            await pair.site.stop()
            for file in ["torn.frm", "crashed.MYI"] {
                try Data().write(to: URL(fileURLWithPath: "\(pair.site.dataDirectory)/shop/\(file)"))
            }
            try FileManager.default.removeItem(atPath: pair.site.dataDirectory + "/shop/lost.ibd")
            try await pair.site.launch(options: ResyncPair.siteOptions)
            let result: ResyncPair.Outcome = try await pair.resync()
            try await pair.expectEqual()
            #expect(result.export.orphans == nil && result.leftOut.count == 3, "\(result.leftOut)")
            #expect(result.progress.receivedBytes < 100_000, "`wide` has over 1 MB of incompressible values")

            let saved: OrphanExportFolder = OrphanExportFolder(directory: try #require(result.export.rest))
            #expect(!saved.summary.state.isPending && saved.summary.caution != nil)
            let rows: String = String(
                decoding: try Data(contentsOf: URL(fileURLWithPath: saved.directory + "/orphans.sql")), as: UTF8.self)
            for table in ["keyless", "aria", "past", "altered", "dropped", "packed", "gone"] {
                #expect(rows.contains("'in \(table)'"), "\(table)")
            }
            #expect(!rows.contains("'in indexed'"))
            let definitions: String = try String(contentsOfFile: saved.directory + "/definitions.sql", encoding: .utf8)
            for name in ["`dropped`", "`old_procedure`", "`leaver`"] { #expect(definitions.contains(name), "\(name)") }

            let again: ResyncPair.Outcome = try await pair.resync()
            #expect(again.export.rest == nil && again.progress.counts.copiedTables == 0)

            // A table that still differs after its rows were replaced is copied whole by the next attempt.
            try await pair.primary.sql("DELETE FROM shop.t WHERE id = 1")
            await #expect(throws: DataTransferError.self) {
                try await pair.resync(disturbedBy: "DELETE FROM shop.t WHERE id = 2")
            }
            #expect(try await pair.resync().progress.counts.copiedTables == 1)
            try await pair.expectEqual()
        }
    }

    @Test func onlyThisSitesOwnWritesAreOrphans() async throws {
        try await ResyncPair.with(Self.schema) { pair in
            // The site has more of the log than is known, including a write of its own.
            for server in [pair.primary, pair.site] {
                try await server.sql(
                    "UPDATE t SET v = 'shared' WHERE id = 1; SET gtid_domain_id = 2; UPDATE t SET v = 'shipped' WHERE id = 8",
                    database: "shop")
            }
            try await pair.primary.sql(
                """
                UPDATE t SET v = 'primary' WHERE id IN (1, 5, 6); DELETE FROM t WHERE id IN (2, 7);
                INSERT INTO t VALUES (20, 'primary'), (21, 'primary'); UPDATE types SET n = 5 WHERE id = 1;
                DELETE FROM parent WHERE id = 1; INSERT INTO parent VALUES (1, 1); TRUNCATE indexed; DROP TABLE dropped;
                CREATE INDEX i ON t (v)
                """, database: "shop")
            try await pair.site.sql(
                """
                UPDATE t SET v = 'site' WHERE id IN (3, 5, 7, 8); DELETE FROM t WHERE id IN (4, 6);
                INSERT INTO t VALUES (21, 'site'), (22, 'site'); UPDATE types SET n = 6 WHERE id = 2;
                INSERT INTO parent VALUES (9, 9); INSERT INTO child VALUES (9, 9); INSERT INTO keyless VALUES ('in keyless')
                """, database: "shop")
            let interrupted: ResyncPair.Outcome = try await pair.resync(
                withHistory: true, writes: false, isConcurrent: false)
            #expect(interrupted.export.undecided == ["shop.dropped", "shop.indexed"])
            #expect(try await pair.resync(withHistory: true).export.orphans == nil, "they are exported only once")
            try await pair.expectEqual()

            let outcomes: [OrphanApplyOutcome] = try await pair.apply(try #require(interrupted.export.orphans))
            let conflicts: [String] = outcomes.compactMap { ($0.change?.before ?? $0.change?.after)?.first }
            #expect(Set(conflicts) == ["5", "6", "7", "21"] && outcomes.count == 12, "\(outcomes)")
            let rows: [[String]] = try await pair.primary.sql(
                """
                SELECT GROUP_CONCAT(id, '=', v ORDER BY id) FROM t; SELECT GROUP_CONCAT(n ORDER BY id) FROM types;
                SELECT GROUP_CONCAT(id ORDER BY id) FROM child; SELECT COUNT(*) FROM keyless
                """, database: "shop")
            #expect(
                rows == [
                    ["1=primary,3=site,5=primary,6=primary,8=site,20=primary,21=primary,22=site"], ["5,6"], ["2,9"],
                    ["4"],
                ])
        }
    }

    @Test(arguments: [
        ("TRUNCATE `shop`.`Orders`", true), ("RENAME TABLE orders TO a, b TO orders", true), ("DROP SCHEMA shop", true),
        ("ALTER TABLE orders DROP PARTITION p", true), ("ALTER TABLE orders ADD INDEX (a)", false),
        ("DROP TABLE shop.old_orders", false), ("GRANT DELETE ON shop.orders TO anna", false),
    ])
    func aStatementThatMayChangeRowsLeavesNoBase(statement: String, changesRows: Bool) {
        let table: TableName = TableName(schema: "shop", name: "orders")
        #expect(PrimaryHistory.tables(changedBy: statement, among: [table]) == (changesRows ? [table] : []))
    }

    private static let schema: String = """
        SET NAMES utf8mb4, sql_mode = '', timestamp = 1700000000; CREATE DATABASE shop; USE shop;
        CREATE TABLE t (id INT PRIMARY KEY, v CHAR(9)) SELECT seq AS id, 'base' AS v FROM seq_1_to_8;
        CREATE TABLE wide (a VARCHAR(9) CHARSET latin1 COLLATE latin1_german2_ci, b BIGINT UNSIGNED, c DATETIME(3), u INT UNIQUE,
          v BLOB, PRIMARY KEY (a, b, c)) SELECT ELT(seq % 3 + 1, 'ä''', 'B', 'af') AS a, ~seq AS b, NOW(3) AS c, seq AS u,
          UNHEX(SHA2(seq, 512)) AS v FROM seq_1_to_20000;
        CREATE TABLE types (id INT, k UUID, n INT, f FLOAT, d DOUBLE(9,2), m DECIMAL(20,5), z INT(5) ZEROFILL, b BIT(11),
          y YEAR, da DATE, ti TIME(3), ts TIMESTAMP(2) NULL, zero TIMESTAMP NULL, e ENUM('', 'x'), s SET('a', 'b'),
          c CHAR(90) CHARSET utf8mb4, w CHAR(5) CHARSET utf16, bi BINARY(4), tx TEXT CHARSET latin1, j JSON, ip INET6,
          g POINT, nothing INT, empty VARCHAR(3), st INT AS (n + 1) STORED, vi INT AS (n + 2), PRIMARY KEY (id, k));
        INSERT INTO types SELECT seq, '123e4567-e89b-12d3-a456-426655440000', 0, 1.2345678, 0.1, -1.5, 7, 1025, 0, '0000-00-00',
          '-01:02:03.4', NOW(2), 0, 'wrong', 'a,b', '🐺 ', 'ü', 'a', 'ä\\\\', '[1]', '1::', POINT(1, 2), NULL, '', NULL, NULL
          FROM seq_1_to_2;
        CREATE TABLE parent (id INT PRIMARY KEY, v INT) SELECT seq AS id, seq AS v FROM seq_1_to_2;
        CREATE TABLE child (id INT PRIMARY KEY, p INT REFERENCES parent (id) ON DELETE CASCADE);
        CREATE TABLE baby (id INT PRIMARY KEY, c INT REFERENCES child (id) ON DELETE SET NULL);
        INSERT INTO child VALUES (1, 1), (2, 2); INSERT INTO baby VALUES (1, 1), (2, 2);
        CREATE TABLE keyless (v TEXT); INSERT INTO keyless VALUES ('in keyless'), ('in keyless'), (NULL);
        CREATE TABLE aria (v CHAR(9) PRIMARY KEY) ENGINE=Aria SELECT 'in aria' AS v;
        CREATE TABLE past (v CHAR(9) PRIMARY KEY) WITH SYSTEM VERSIONING SELECT 'in past' AS v;
        CREATE TABLE packed (id INT PRIMARY KEY, v TEXT COMPRESSED, h TEXT UNIQUE) SELECT 1 AS id, 'in packed' AS v;
        CREATE TABLE large (id INT PRIMARY KEY, v LONGBLOB) SELECT 1 AS id, REPEAT('a', 3000000) AS v;
        CREATE TABLE altered SELECT 'in altered' AS v; CREATE TABLE indexed SELECT 'in indexed' AS v;
        CREATE TABLE dropped SELECT 'in dropped' AS v; CREATE DATABASE gone; CREATE TABLE gone.g SELECT 'in gone' AS v;
        CREATE TABLE torn SELECT 1; CREATE TABLE lost SELECT 1; CREATE TABLE crashed ENGINE=MyISAM SELECT 1;
        CREATE TABLE audit (n INT); CREATE SEQUENCE numbers; CREATE SEQUENCE steps;
        CREATE TRIGGER added AFTER INSERT ON wide FOR EACH ROW INSERT INTO audit VALUES (1);
        CREATE TRIGGER removed AFTER DELETE ON wide FOR EACH ROW INSERT INTO audit VALUES (2);
        CREATE TRIGGER later BEFORE UPDATE ON audit FOR EACH ROW SET NEW.n = 1;
        CREATE VIEW seen AS SELECT 1 AS n; CREATE VIEW solid AS SELECT 1 AS n; CREATE PROCEDURE old_procedure() SELECT 1;
        CREATE FUNCTION f() RETURNS INT DETERMINISTIC RETURN 1; CREATE EVENT e ON SCHEDULE EVERY 1 DAY DISABLE DO SELECT 1;
        CREATE USER anna, leaver; CREATE ROLE clerk; GRANT SELECT, DELETE ON shop.* TO anna, leaver;
        GRANT EXECUTE ON FUNCTION f TO anna
        """

    private static let changesInTheGap: String = """
        UPDATE wide SET u = -u WHERE u IN (3, 19999); UPDATE wide SET u = 20002 + u WHERE u < 0;
        UPDATE wide SET a = 'b' WHERE u = 7000; UPDATE types SET f = 1.2345679; UPDATE parent SET v = 5;
        DELETE FROM keyless WHERE v IS NOT NULL; UPDATE aria SET v = 'new'; UPDATE past SET v = 'new';
        UPDATE packed SET v = 'new'; UPDATE large SET v = CONCAT(v, 'b'); ALTER TABLE altered ADD n INT FIRST;
        CREATE INDEX i ON indexed (v); DROP TABLE dropped; CREATE VIEW dropped AS SELECT 2; DROP VIEW solid;
        CREATE TABLE solid SELECT 3; DROP DATABASE gone; CREATE DATABASE fresh; CREATE TABLE fresh.f SELECT 4;
        DO NEXTVAL(numbers); ALTER SEQUENCE steps MAXVALUE 5000; ALTER VIEW seen AS SELECT 2 AS n;
        CREATE TRIGGER sooner BEFORE UPDATE ON audit FOR EACH ROW PRECEDES later SET NEW.n = 2;
        DROP PROCEDURE old_procedure; ALTER FUNCTION f COMMENT 'new'; ALTER EVENT e DO SELECT 2;
        ALTER DATABASE shop COLLATE utf8mb4_bin; DROP USER leaver; DROP ROLE clerk; CREATE USER joiner IDENTIFIED BY 'x';
        REVOKE DELETE ON shop.* FROM anna
        """
}
