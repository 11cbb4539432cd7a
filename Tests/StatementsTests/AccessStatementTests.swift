import Statements
import Testing

@Suite struct AccessStatementTests {
    @Test(arguments: [
        "GRANT SELECT ON mysql.global_priv TO 'mariadb.sys'@localhost", "/* operator */ revoke all on *.* from a",
        "CREATE USER IF NOT EXISTS a", "SET PASSWORD FOR 'a'@'%'='*AB'", "CREATE DATABASE IF NOT EXISTS `shop`",
    ])
    func accountsAndMissingDatabasesCount(text: String) { #expect(AccessStatement(text) != nil) }

    @Test(arguments: [
        "DROP DATABASE IF EXISTS shop", "CREATE OR REPLACE DATABASE shop", "CREATE DATABASE shop", "TRUNCATE grant_log",
        "CREATE TABLE IF NOT EXISTS t (a INT)", "SET STATEMENT a = 1 FOR DROP TABLE t", "RENAME USER a TO b", "",
    ])
    func whateverCanLoseRowsDoesNot(text: String) { #expect(AccessStatement(text) == nil) }

    @Test func aNameIsRuledOutOnlyIfTheTextLacksIt() throws {
        let grant = try #require(AccessStatement(#"GRANT SELECT ON shop.* TO 'O\'Brien'@'%'"#))
        #expect(grant.mayName("O'Brien@%") && grant.mayName("@localhost") && !grant.mayName("reports@%"))
        #expect(try #require(AccessStatement("GRANT r TO CURRENT_USER")).mayName("reports@%"))
    }
}
