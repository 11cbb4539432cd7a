import Testing

@testable import DataTransfer

@Suite struct PortableDDLTests {
    @Test func onlyTimesInTheSessionsZoneAreConverted() {
        let statement = Array(
            """
            CREATE TABLE `timestamp` (
              `a` timestamp(3) NULL DEFAULT '2001-01-01 00:00:00.500' COMMENT '2011-01-01 00:00:00',
              `b` datetime DEFAULT '2012-01-01 00:00:00',
              `ü` timestamp NOT NULL DEFAULT '2002-01-01 00:00:00' INVISIBLE,
              `d` timestamp NULL DEFAULT ('2013-01-01 00:00:00' + interval `n` day),
              `e` text DEFAULT '`x` timestamp DEFAULT ''2014-01-01 00:00:00''',
              CONSTRAINT `c` CHECK (`a` > TIMESTAMP'2015-01-01 00:00:00')
            ) WITH SYSTEM VERSIONING PARTITION BY SYSTEM_TIME INTERVAL 1 DAY STARTS TIMESTAMP'2003-01-01 00:00:00'
            """.utf8)
        let found = PortableDDL.timestampLiterals(in: statement).map { String(decoding: statement[$0], as: UTF8.self) }
        #expect(found == ["2001-01-01 00:00:00", "2002-01-01 00:00:00", "2003-01-01 00:00:00"])
    }
}
