import ClusterCore
import Foundation
import Testing

@testable import DataTransfer
@testable import Importer

@Suite struct SourceLogParserTests {
    private static let log = """
        /*!50530 SET @@SESSION.PSEUDO_SLAVE_MODE=1*/;
        DELIMITER /*!*/;
        # at 4
        #261217 21:08:17 server id 1  end_log_pos 256 CRC32 0x81f976fd \tStart: binlog v 4, server v 10.11.19-MariaDB
        BINLOG '
        QU8kaw8BAAAA/AAAAAABAAAA
        '/*!*/;
        # at 365
        #261217 21:08:17 server id 1  end_log_pos 798 CRC32 0xa36a2316 \tGTID 0-1-4 ddl
        /*M!100101 SET @@session.skip_parallel_replication=0*//*!*/;
        /*M!100001 SET @@session.gtid_seq_no=4*//*!*/;
        # at 407
        #261217 21:08:17 server id 1  end_log_pos 963 CRC32 0xac42cc26 \tQuery\tthread_id=5\texec_time=0
        use `a``b/*!*/;\nDO 1`/*!*/;
        SET TIMESTAMP=1797541697/*!*/;
        /*!\\C utf8mb3 *//*!*/;
        create table t(id int) -- GTID 9-9-9
        /*!*/;
        # at 614
        #261217 21:08:17 server id 1  end_log_pos 1005 CRC32 0x22dec0de \tGTID 0-1-5 trans
        /*M!100001 SET @@session.gtid_seq_no=5*//*!*/;
        START TRANSACTION
        /*!*/;
        # at 812
        #261217 21:08:21 server id 1  end_log_pos 1258 CRC32 0x581273fd \tAnnotate_rows:
        #Q> insert into t values('/*!*/;
        #Q> server id \tGTID 9-9-9 ')
        #261217 21:08:21 server id 1  end_log_pos 1304 CRC32 0x02b7fca7 \tTable_map: `a``b/*!*/;\nDO 1`.`t` mapped to number 18
        #261217 21:08:21 server id 1  end_log_pos 1350 CRC32 0x2ec611f2 \tWrite_rows: table id 18 flags: STMT_END_F

        BINLOG '
        RU8kaxMBAAAALgAAABgFAAAAABIAAAA
        '/*!*/;
        # Number of rows: 1
        # at 959
        #261217 21:08:21 server id 1  end_log_pos 1381 CRC32 0xc4885a1f \tXid = 20
        COMMIT/*!*/;

        """

    private static let steps: [BinlogTextParser.Step] = [
        .setting(Array("BINLOG '\nQU8kaw8BAAAA/AAAAAABAAAA\n'".utf8)),
        .begin(GTID(domain: 0, server: 1, sequence: 4), isDefinition: true),
        .use(database: "a`b/*!*/;\nDO 1", statement: Array("use `a``b/*!*/;\nDO 1`".utf8)),
        .setting(Array("SET TIMESTAMP=1797541697".utf8)),
        .statement(Array("create table t(id int) -- GTID 9-9-9".utf8)), .end,
        .begin(GTID(domain: 0, server: 1, sequence: 5), isDefinition: false),
        .rows(Array("BINLOG '\nRU8kaxMBAAAALgAAABgFAAAAABIAAAA\n'".utf8), databases: ["a`b/*!*/;\nDO 1"]), .end,
    ]

    /// However the bytes arrive.
    @Test(arguments: [1, 7, 100, 100_000]) func transactionsAreRead(pieceBytes: Int) {
        var parser = BinlogTextParser()
        var steps: [BinlogTextParser.Step] = []
        let bytes = Array(Self.log.utf8)
        for start in stride(from: 0, to: bytes.count, by: pieceBytes) {
            parser.feed(Array(bytes[start..<min(bytes.count, start + pieceBytes)]))
            while let step = parser.next() { steps.append(step) }
        }
        #expect(steps == Self.steps)
    }
}

/// One statement may change more rows than fit into a packet.
@Suite struct LongRowsTests {
    /// As in a binary log: four bytes of time, the type, four of the server, four of the length.
    private static func event(_ type: UInt8, _ count: Int, filledWith byte: UInt8) -> [UInt8] {
        let length = (0..<4).map { UInt8(truncatingIfNeeded: count >> ($0 * 8)) }
        return [1, 2, 3, 4, type, 1, 0, 0, 0] + length + [UInt8](repeating: byte, count: count - 13)
    }

    private static let tables = [event(19, 46, filledWith: 1), event(19, 47, filledWith: 2)]
    private static let rows = (0..<40).map { event($0 % 2 == 0 ? 23 : 30, 200 + $0 * 7, filledWith: UInt8($0)) }

    private static func encode(_ event: [UInt8]) -> String {
        Data(event).base64EncodedString(options: [.lineLength76Characters, .endLineWithLineFeed]) + "\n"
    }

    /// What a server reads in a statement.
    private static func events(in statement: [UInt8]) throws -> [[UInt8]] {
        let text = String(decoding: statement, as: UTF8.self)
        #expect(text.hasPrefix("BINLOG '\n") && text.hasSuffix("'"))
        return try text.dropFirst(9).dropLast().split(separator: "\n").map {
            Array(try #require(Data(base64Encoded: String($0))))
        }
    }

    private static let before = """
        SET @first=1/*!*/;
        #261217 21:08:17 server id 1  end_log_pos 1005 CRC32 0x22dec0de \tGTID 0-1-5 trans
        START TRANSACTION
        /*!*/;
        #261217 21:08:21 server id 1  end_log_pos 1304 CRC32 0x02b7fca7 \tTable_map: `a`.`t` mapped to number 18
        #261217 21:08:21 server id 1  end_log_pos 1304 CRC32 0x02b7fca7 \tTable_map: `b`.`t` mapped to number 19

        """
    private static let after = """
        # Number of rows: 1
        #261217 21:08:21 server id 1  end_log_pos 1381 CRC32 0xc4885a1f \tXid = 20
        COMMIT/*!*/;

        """

    @Test(arguments: [1, 50, 1_000, 100_000], [false, true])
    func theyAreTakenInPieces(pieceBytes: Int, isCut: Bool) throws {
        let text = (Self.tables + Self.rows).map(Self.encode).joined()
        var log = Self.before
        if isCut {
            // Where it is cut has nothing to do with the events.
            let middle = text.index(text.startIndex, offsetBy: text.count / 2 + 5)
            log += "SET @binlog_fragment_0 ='\n\(text[..<middle])\n'/*!*/;\n"
            log += "SET @binlog_fragment_1 ='\n\(text[middle...])'/*!*/;\n"
            log += "BINLOG @binlog_fragment_0, @binlog_fragment_1/*!*/;\n"
        } else {
            log += "BINLOG '\n\(text)'/*!*/;\n"
        }
        let bytes = Array((log + Self.after).utf8)
        var parser = BinlogTextParser(pieceBytesMax: 2_000)
        var steps: [BinlogTextParser.Step] = []
        for start in stride(from: 0, to: bytes.count, by: pieceBytes) {
            parser.feed(Array(bytes[start..<min(bytes.count, start + pieceBytes)]))
            while let step = parser.next() { steps.append(step) }
        }
        #expect(steps.first == .begin(GTID(domain: 0, server: 1, sequence: 5), isDefinition: false))
        #expect(steps.last == .end)
        // All at once, it is there as a whole before anybody looks.
        if pieceBytes > bytes.count { return }
        var found: [[UInt8]] = []
        for step in steps.dropFirst().dropLast() {
            guard case .rows(let statement, databases: ["a", "b"]) = step else {
                Issue.record("unexpected: \(step)")
                continue
            }
            #expect(statement.count < 3_000)
            let events = try Self.events(in: statement)
            #expect(Array(events.prefix(2)) == Self.tables)
            found += events.dropFirst(2)
        }
        #expect(found == Self.rows)
    }

    @Test func hostsOfAGaleraGroupAreFound() {
        let hosts = ImportSourceServer.groupHosts("gcomm://10.0.0.1, db2:4567,[fd00::3]:4567?pc.wait_prim=no")
        #expect(hosts == ["10.0.0.1", "db2", "fd00::3"])
        #expect(ImportSourceServer.groupHosts("gcomm://").isEmpty && ImportSourceServer.groupHosts("").isEmpty)
    }
}

@Suite struct SourceLagTests {
    @Test func aSourceThatAlwaysWritesIsNotFarAhead() {
        var lag = ImportLagTracker()
        let start = ContinuousClock.now
        func position(_ number: UInt64) -> GTIDPosition { GTIDPosition("0-1-\(number)") ?? GTIDPosition() }
        for second in 1...10 {
            lag.note(
                position(UInt64(second * 10)), applied: position(UInt64(second * 10 - 1)), at: start + .seconds(second))
            #expect(lag.since == nil)
        }
        // It stands still at 0-1-99.
        for second in 11...20 {
            lag.note(position(UInt64(second * 10)), applied: position(99), at: start + .seconds(second))
            #expect(lag.since == start + .seconds(10))
        }
        lag.note(position(200), applied: position(200), at: start + .seconds(21))
        #expect(lag.since == nil)
    }
}

@Suite struct ImportScopeTests {
    @Test(arguments: [
        ("create table t (id int)", "shop", ImportDatabaseFilter.StatementAction.run),
        ("create table t (id int)", "mysql", .skip),
        ("create table shop.t (id int)", "", .run), ("create table t (id int)", "other", .skip),
        ("insert into shop.t values (1)", "other", .run), ("FLUSH TABLES", "shop", .skip),
        ("CREATE DEFINER=`root`@`localhost` EVENT e ON SCHEDULE EVERY 1 DAY DO SELECT 1", "shop", .skip),
        (
            "/*!50003 CREATE*/ /*!50020 DEFINER=`a`@`%`*/ /*!50003 TRIGGER x AFTER INSERT ON t FOR EACH ROW SET @a=1 */",
            "shop", .run
        ),
        ("GRANT ALL ON *.* TO x@'%'", "shop", .skip), ("/* a comment */ drop user x", "", .skip),
        // What they name counts, not the default database.
        ("DROP DATABASE IF EXISTS crm", "shop", .skip), ("create database `shop`", "crm", .run),
        ("DELETE FROM orders WHERE id IN (SELECT id FROM shop.old)", "crm", .skip),
        ("ALTER TABLE crm.orders ADD FOREIGN KEY (c) REFERENCES shop.customers (id)", "shop", .skip),
        ("UPDATE LOW_PRIORITY `shop`.`t` SET a = 'x@other.de'", "other", .run),
        ("CREATE UNIQUE INDEX i ON crm.t (a)", "shop", .skip),
        ("CREATE DEFINER=table@host TRIGGER x AFTER INSERT ON crm.t FOR EACH ROW SET @a=1", "shop", .skip),
        ("SAVEPOINT a", "shop", .run), ("drop server s", "shop", .skip),
    ])
    func someDatabases(statement: String, database: String, verdict: ImportDatabaseFilter.StatementAction) {
        #expect(ImportDatabaseFilter(databases: ["shop"]).classify(Array(statement.utf8), in: database) == verdict)
    }

    @Test(arguments: [
        ("create table t (id int)", "other", ImportDatabaseFilter.StatementAction.run),
        ("create table t (id int)", "mysql", .skip),
        ("GRANT ALL ON *.* TO x@'%'", "mysql", .account), ("set password for x@'%' = 'y'", "", .account),
        ("ALTER USER 'root'@'localhost' IDENTIFIED BY 'y'", "", .skip), ("drop view v", "shop", .run),
        ("DROP USER webroot@localhost", "", .account), ("ALTER TABLE shop.t ADD b INT", "mysql", .run),
        ("ALTER TABLE proc ADD b INT", "mysql", .skip), ("insert into `a``b`.t values (1)", "mysql", .run),
    ])
    func everything(statement: String, database: String, verdict: ImportDatabaseFilter.StatementAction) {
        #expect(ImportDatabaseFilter(databases: nil).classify(Array(statement.utf8), in: database) == verdict)
    }

    @Test(arguments: [
        (
            "GRANT SELECT ON *.* TO `a`@`%` IDENTIFIED BY PASSWORD '*AB' WITH GRANT OPTION",
            "GRANT SELECT ON *.* TO `a`@`%` WITH GRANT OPTION"
        ),
        ("GRANT USAGE ON *.* TO `a`@`%` IDENTIFIED VIA ed25519 USING 'x'", "GRANT USAGE ON *.* TO `a`@`%`"),
        ("GRANT ALL PRIVILEGES ON `shop`.* TO `a`@`%`", "GRANT ALL PRIVILEGES ON `shop`.* TO `a`@`%`"),
    ])
    func grantsChangeNoPasswords(grant: String, expected: String) {
        #expect(SchemaObjectReader.withoutPassword(grant) == expected)
    }

    @Test func schemasAreComparedAsAtTheSource() {
        let statement: [UInt8] = Array("DROP TABLE Shop.t".utf8)
        #expect(ImportDatabaseFilter(databases: ["shop"]).classify(statement, in: "") == .skip)
        #expect(ImportDatabaseFilter(databases: ["shop"], lowercasesNames: true).classify(statement, in: "") == .run)
        #expect(!ImportDatabaseFilter(databases: ["\u{E9}"]).includes("e\u{301}"))
        #expect(ImportDatabaseFilter(databases: nil).includes("SYS"))
    }

    @Test func tablesAreSharedOutBySize() {
        func table(_ name: String, _ bytes: UInt64) -> TableCatalogEntry {
            TableCatalogEntry(schema: "s", name: name, bytes: bytes)
        }
        let parts = InitialImportCopy.divide(
            [table("a", 10), table("b", 100), table("c", 60), table("d", 50)], into: 2)
        #expect(parts.map { $0.map(\.name) } == [["b", "a"], ["c", "d"]])
    }
}
