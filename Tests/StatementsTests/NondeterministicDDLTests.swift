import Testing

@testable import Statements

@Suite struct NondeterministicDDLTests {
    @Test(arguments: [
        "ALTER TABLE t ADD u CHAR(36) DEFAULT uuid()", "alter table t add (u double default (1 + rand()), v int)",
        "ALTER ONLINE TABLE IF EXISTS `t` ADD id INT AUTO_INCREMENT PRIMARY KEY FIRST",
        "ALTER IGNORE TABLE t ADD UNIQUE (a)", "ALTER TABLE t ADD who VARCHAR(90) DEFAULT CURRENT_USER",
        "SET STATEMENT lock_wait_timeout=5, sql_mode='' FOR ALTER TABLE t ADD u CHAR(36) DEFAULT uuid()",
        "ALTER TABLE t ADD u VARCHAR(99) DEFAULT (a / 3)", "ALTER TABLE t ADD u INT DEFAULT (@@port)",
        "ALTER TABLE old ADD u CHAR(36) DEFAULT uuid(), RENAME TO t, RENAME COLUMN a TO b",
        "/* x */ ALTER TABLE t MODIFY id INT AUTO_INCREMENT, AUTO_INCREMENT = 7",
    ])
    func eachServerFillsTheRowsByItself(text: String) throws {
        let found = try #require(NondeterministicDDL(text))
        #expect(found.schema == nil && found.table == "t")
    }

    @Test(arguments: [
        "ALTER TABLE t ADD a INT DEFAULT 1", "ALTER TABLE t AUTO_INCREMENT=5", "ALTER TABLE t AUTO_INCREMENT 5",
        "ALTER TABLE t ADD uuid INT", "ALTER TABLE t DEFAULT CHARSET utf8mb4",
        "ALTER TABLE t ADD a TIMESTAMP(6) DEFAULT current_timestamp(6)", "SET STATEMENT", "ALTER TABLE t RENAME TO u",
        "ALTER TABLE t ADD a DATETIME DEFAULT now()", "ALTER TABLE",
        "ALTER TABLE t COMMENT 'uuid()'", "CREATE TABLE t (u CHAR(36) DEFAULT uuid())", "ALTER USER t", "",
        "ALTER TABLE t ADD `rand` INT", "UPDATE t SET u = uuid()",
    ])
    func everyServerDoesTheSame(text: String) { #expect(NondeterministicDDL(text) == nil) }

    @Test func namesAreReadAsTheServerDoes() throws {
        let found = try #require(NondeterministicDDL("ALTER TABLE `a``b` . c ADD u INT DEFAULT rand()"))
        #expect(found.schema == "a`b" && found.table == "c")
        let ansi = try #require(
            NondeterministicDDL("ALTER TABLE \"a b\" ADD u INT DEFAULT rand()", dialect: .ansiQuotes))
        #expect(ansi.table == "a b")
        let moved = try #require(NondeterministicDDL("ALTER TABLE a.t RENAME b.u, ADD c INT DEFAULT (rand())"))
        #expect(moved.schema == "b" && moved.table == "u")
    }
}
