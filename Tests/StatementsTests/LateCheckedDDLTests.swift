import Statements
import Testing

@Suite struct LateCheckedDDLTests {
    private func parse(_ text: String) -> LateCheckedDDL { LateCheckedDDL(text, dialect: [], serverVersion: 101_119) }

    @Test(arguments: [
        ("CREATE DEFINER=root@localhost TRIGGER t", ["root@localhost"]),
        ("CREATE OR REPLACE ALGORITHM=MERGE definer = `a b` VIEW v", ["a b@%"]),
        ("CREATE /*!50017 DEFINER='root'@'::1'*/ /*!50003 TRIGGER t*/", ["root@::1"]),
        ("CREATE /*!999999 ' VIEW */ DEFINER=root@h TRIGGER t -- '", ["root@h"]),
        ("CREATE /*!80000 TABLE /* */ */ DEFINER=root@h TRIGGER t", ["root@h"]),
        ("CREATE EVENT e ON SCHEDULE AT NOW() DO CREATE DEFINER=root@h VIEW v AS SELECT 1", ["root@h"]),
        ("CREATE DEFINER=CURRENT_USER() SQL SECURITY DEFINER VIEW v AS SELECT 1 FROM t WHERE definer = 'x'", []),
        ("CREATE TABLE definer (definer INT COMMENT 'DEFINER=root')", []),
    ])
    func definersAreFoundAsTheServerReadsThem(text: String, definers: [String]) {
        #expect(parse(text).definers.map { "\($0.user)@\($0.host)" } == definers)
    }

    @Test func objectsInOtherSchemasAreFound() {
        #expect(parse("ALTER EVENT e RENAME TO hr.e DO RENAME TABLE a TO b.c").schemas == ["hr"])
        let alter =
            "ALTER TABLE t RENAME COLUMN x TO y, RENAME TO a.t, RENAME b . t, ADD FOREIGN KEY (x) REFERENCES c.p (x)"
        #expect(parse(alter).schemas == ["a", "b", "c"])
        #expect(parse("ALTER TABLE t CONVERT PARTITION p TO TABLE `d`.t").schemas == ["d"])
        #expect(parse("ALTER SQL SECURITY DEFINER VIEW shop.v AS SELECT 1").alteredView == ["shop", "v"])
        #expect(
            parse("CREATE TABLE t (a INT DEFAULT NEXTVAL(hr.s), b INT DEFAULT (NEXT VALUE FOR `x`))").sequences == [
                ["hr", "s"], ["x"],
            ])
        #expect(parse("CREATE AGGREGATE FUNCTION f()").createsFunction && !parse("DROP FUNCTION f").createsFunction)
    }
}
