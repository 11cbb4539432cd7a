import ClusterCore
import NIOCore
import Testing

@testable import MariaDBWire

@Suite struct ScheduledEventStatementTests {
    private static let event: TableName = TableName(schema: "s", name: "e")
    private static let enable: ScheduledEventStatement = .alter(event, newName: nil, isEnabled: true)
    private static let disable: ScheduledEventStatement = .alter(event, newName: nil, isEnabled: false)

    private static let cases: [(String, ScheduledEventStatement?)] = [
        ("ALTER EVENT e ENABLE", enable),
        ("/* why */ alter event `s`.`e` disable", disable),
        ("ALTER DEFINER=`event`@`%` EVENT s.e DISABLE", disable),
        ("ALTER EVENT e DISABLE ON SLAVE", .alter(event, newName: nil, isEnabled: nil)),
        ("ALTER DEFINER = CURRENT_USER() EVENT e ENABLE", enable),
        ("ALTER DEFINER = app@10.0.0.1 EVENT e ENABLE", enable),
        ("ALTER DEFINER = some_role EVENT e ENABLE", enable),
        ("SET STATEMENT max_statement_time=9 FOR ALTER EVENT e ENABLE", enable),
        ("/*!50106 ALTER EVENT e */ /* 99999 ENABLE */ /*!50106 DISABLE */", disable),
        ("ALTER EVENT e COMMENT 'disable' DO ALTER TABLE t DISABLE KEYS", .alter(event, newName: nil, isEnabled: nil)),
        (
            "ALTER EVENT e ON SCHEDULE EVERY 1 DAY RENAME TO other.disable",
            .alter(event, newName: TableName(schema: "other", name: "disable"), isEnabled: nil)
        ),
        (
            "CREATE DEFINER=`root`@`localhost` EVENT e ON SCHEDULE EVERY 1 HOUR DO ALTER TABLE t DISABLE KEYS",
            .create(event, isEnabled: true, ifNotExists: false)
        ),
        (
            "CREATE OR REPLACE EVENT e ON SCHEDULE AT '2037-01-01' ON COMPLETION PRESERVE DISABLE DO DO 1",
            .create(event, isEnabled: false, ifNotExists: false)
        ),
        (
            "CREATE EVENT IF NOT EXISTS e ON SCHEDULE EVERY 1 HOUR DO DO 1",
            .create(event, isEnabled: true, ifNotExists: true)
        ),
        ("DROP EVENT IF EXISTS s.e", .drop(event)),
        ("DROP SCHEMA IF EXISTS `a``b`", .dropSchema("a`b")),
        ("CREATE OR REPLACE DATABASE s", .dropSchema("s")),
        ("CREATE DATABASE s", nil),
        ("ALTER TABLE event DISABLE KEYS", nil),
        ("CREATE DEFINER=a@b PROCEDURE p() ALTER EVENT e ENABLE", nil),
        ("SET STATEMENT a = 1", nil),
        ("ALTER EVENT", nil),
    ]

    @Test(arguments: cases) func aStatementNamesItsEventAndStatus(text: String, expected: ScheduledEventStatement?) {
        #expect(ScheduledEventStatement(Array(text.utf8), in: "s") == expected)
    }

    @Test func theStatementMayFollowAUserVariable() {
        let events: ByteBuffer = EventFactory.concatenated([
            EventFactory.gtid("1-1-7", flags: [.standalone, .ddl]),
            EventFactory.event(.userVariable, body: ByteBuffer(string: "start")),
            EventFactory.query("ALTER EVENT s.e ON SCHEDULE AT @start ENABLE"),
        ])
        #expect(ScheduledEventStatement(events) == Self.enable)
        #expect(ScheduledEventStatement(EventFactory.transaction("1-1-8")) == nil)
    }
}
