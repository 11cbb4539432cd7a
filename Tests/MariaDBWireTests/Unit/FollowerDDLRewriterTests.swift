import ClusterCore
import LabSupport
import NIOCore
import Testing

@testable import MariaDBWire

/// Definitions that followers could not run as the leader logged them.
@Suite struct FollowerDDLRewriterTests {
    private func definition(_ statement: String, error: UInt16 = 0, sqlMode: UInt64 = 0) -> ByteBuffer {
        var events = EventFactory.event(162) { body in
            body.writeMultipleIntegers(UInt64(42), UInt32(0), UInt8(1 | 32), endianness: .little)
            body.writeRepeatingByte(0, count: 6)
        }
        events.writeImmutableBuffer(
            EventFactory.event(2) { body in
                body.writeMultipleIntegers(UInt32(1), UInt32(0), UInt8(4), error, UInt16(14), endianness: .little)
                body.writeMultipleIntegers(UInt8(0), UInt32(0), UInt8(1), sqlMode, endianness: .little)
                body.writeString("shop\0" + statement)
            })
        return events
    }

    @Test(arguments: [
        ("RENAME TABLE a TO b, c TO d", "RENAME TABLE IF EXISTS a TO b, c TO d"),
        ("rename /* it */ tables `a` to b", "rename /* it */ tables IF EXISTS `a` to b"),
        ("create user foo", "create OR REPLACE user foo"),
        ("CREATE ROLE r", "CREATE OR REPLACE ROLE r"),
        ("CREATE DEFINER=`a view`@`%` PROCEDURE `p`()", "CREATE OR REPLACE DEFINER=`a view`@`%` PROCEDURE `p`()"),
        (
            "CREATE DEFINER=\"a\"@\"%\" PACKAGE BODY \"p\" AS FUNCTION f",
            "CREATE OR REPLACE DEFINER=\"a\"@\"%\" PACKAGE BODY \"p\" AS FUNCTION f"
        ),
        ("CREATE PROCEDURE s.p() AS BEGIN NULL; END s.", "CREATE OR REPLACE PROCEDURE s.p() AS BEGIN NULL; END"),
        ("CREATE OR REPLACE PROCEDURE p() AS BEGIN END s.", "CREATE OR REPLACE PROCEDURE p() AS BEGIN END"),
        ("CREATE VIEW v AS SELECT 1.", "CREATE OR REPLACE VIEW v AS SELECT 1."),
        ("DROP PACKAGE p", "DROP PACKAGE IF EXISTS p"), ("DROP PACKAGE BODY p", "DROP PACKAGE BODY IF EXISTS p"),
        ("DROP USER foo, bar", "DROP USER IF EXISTS foo, bar"),
        ("DROP USER`foo`", "DROP USER IF EXISTS`foo`"),
        ("CREATE TABLE t (a INT) DATA DIRECTORY='/d' ENGINE=x", "CREATE TABLE t (a INT) INSERT_METHOD=NO ENGINE=x"),
        ("ALTER TABLE t ADD b INT, DATA DIRECTORY='/d'", "ALTER TABLE t ADD b INT, INSERT_METHOD=NO"),
        (
            "CREATE TABLE t (a INT) PARTITION BY HASH (a) (PARTITION p DATA DIRECTORY='/d', PARTITION q)",
            "CREATE TABLE t (a INT) PARTITION BY HASH (a) (PARTITION p , PARTITION q)"
        ),
        (
            "ALTER TABLE t ADD KEY (a), ALGORITHM= INPLACE, LOCK=NONE",
            "ALTER TABLE t ADD KEY (a), ALGORITHM= DEFAULT, LOCK=DEFAULT"
        ),
        ("SET PASSWORD FOR 'o'brien'@'%'='*AB'", "SET PASSWORD FOR 'o''brien'@'%'='*AB'"),
        ("SET DEFAULT ROLE 'r`o'l' FOR 'u'@'%'", "SET DEFAULT ROLE 'r`o''l' FOR 'u'@'%'"),
    ])
    func followersGetWhatTheyCanRun(logged: String, wanted: String) {
        #expect(FollowerDDLRewriter.adapted(definition(logged)) == definition(wanted))
    }

    @Test(arguments: [
        "RENAME TABLE IF EXISTS a TO b", "RENAME USER a TO b", "CREATE OR REPLACE USER foo",
        "CREATE USER IF NOT EXISTS foo",
        "CREATE TABLE user (a INT)",
        "CREATE DEFINER=`a`@`%` TRIGGER IF NOT EXISTS t", "CREATE DATABASE d",
        "CREATE DEFINER=\"a\"@\"%\" PACKAGE IF NOT EXISTS \"p\" AS FUNCTION f",
        "CREATE DEFINER=\"a\"@\"%\" PACKAGE BODY IF NOT EXISTS \"p\" AS FUNCTION f",
        "CREATE TABLE t (a INT COMMENT 'it\\'s data directory = ''x''')", "CREATE INDEX i ON t (user)",
        "CREATE INDEX i ON t (algorithm, instant)", "CREATE TABLE t (a INT, CHECK (data_directory = '/x'))",
        "DROP USER IF EXISTS foo", "/*! CREATE */ USER foo", "", "/* without an end",
        "SET PASSWORD FOR 'u'@'%'='*AB'", "SET PASSWORD FOR 'u", "SET DEFAULT ROLE NONE FOR u",
    ])
    func otherDefinitionsStayAsTheyAre(statement: String) {
        #expect(FollowerDDLRewriter.adapted(definition(statement)) == nil)
    }

    @Test(
        arguments: [
            ("ALTER TABLE t ENGINE=InnoDB", "t"),
            ("alter online table if exists d.`a b` add v int, engine 'innodb'", "a b"),
            ("ALTER TABLE t ADD engine INT, ENGINE = `InnoDB`", "t"), ("ALTER TABLE t ENGINE=Aria", nil),
            ("ALTER TABLE t COMMENT 'ENGINE=InnoDB'", nil), ("CREATE TABLE t (a INT) ENGINE=InnoDB", nil),
        ] as [(String, String?)])
    func aConversionToInnoDBNamesItsTable(statement: String, table: String?) throws {
        #expect(try #require(BinlogDDLStatement(definition(statement))).tableConvertedToInnoDB?.name == table)
    }

    /// With NO_BACKSLASH_ESCAPES, the first string ends at its backslash.
    @Test func textInStringsStaysWhateverTheModeOfTheSession() throws {
        let statement = "CREATE TABLE t (a CHAR(9) DEFAULT '\\', b CHAR(20) DEFAULT 'algorithm=inplace')"
        let logged = definition(statement, sqlMode: 1 << 20)
        #expect(FollowerDDLRewriter.adapted(logged) == nil)
        #expect(try #require(BinlogDDLStatement(logged)).sqlMode == 1 << 20)
        #expect(
            FollowerDDLRewriter.adapted(definition("CREATE TABLE t (a INT --\t'\n, b INT DEFAULT 'lock=none')"))
                == nil)
    }

    @Test(arguments: [
        ("ANALYZE TABLE t", true), ("optimize\ntables a, b", true), ("FLUSH TABLES", true), ("REPAIR TABLE t", true),
        ("TRUNCATE TABLE `s`.`t` /* generated by server for memory table after a restart */", true),
        ("TRUNCATE TABLE t", false), ("ANALYZE UPDATE t SET a = 1", false), ("CREATE TABLE flush (a INT)", false),
        ("", false),
    ])
    func maintenanceChangesNoRows(statement: String, isMaintenance: Bool) throws {
        var events = definition(statement)
        let head = try #require(BinlogEventHeader(events, at: events.readerIndex))
        events.moveReaderIndex(forwardBy: Int(head.length))
        #expect(MaintenanceStatement.isLogged(in: events.slice()) == isMaintenance)
    }

    /// `CREATE USER a, b` creates b even if a exists. With OR REPLACE, a would lose its password.
    @Test func whatFailedAtTheLeaderStaysAsItIs() {
        #expect(FollowerDDLRewriter.adapted(definition("CREATE USER a, b", error: 1396)) == nil)
    }

    @Test func anyBytesAreTaken() {
        var random = SystemRandomNumberGenerator()
        let whole = definition("CREATE USER foo")
        for _ in 0..<Fuzz.rounds(2_000) {
            var damaged = whole
            for _ in 0..<4 {
                damaged.setInteger(UInt8.random(in: 0...255, using: &random), at: Int.random(in: 0..<whole.writerIndex))
            }
            _ = FollowerDDLRewriter.adapted(damaged)
        }
    }
}
