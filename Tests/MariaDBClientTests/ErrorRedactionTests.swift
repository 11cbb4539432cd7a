import MariaDBClient
import Testing

@Suite struct ErrorRedactionTests {
    @Test(arguments: [
        (
            "Error 'x' on query. Default database: ''. Query: 'CREATE USER bob IDENTIFIED BY 'secret''",
            "Error 'x' on query. Default database: ''. Query: 'CREATE USER bob IDENTIFIED BY …'"
        ),
        (
            "Error 'Table 'a.t' doesn't exist' on query. Default database: 'a'. Query: 'TRUNCATE TABLE t'",
            "Error 'Table 'a.t' doesn't exist' on query. Default database: 'a'. Query: 'TRUNCATE TABLE t'"
        ),
        (
            "You have an error in your SQL syntax; check the manual near 'BY \"secret\"' at line 1",
            "You have an error in your SQL syntax; check the manual near 'BY …'"
        ),
        (
            "Error 'syntax near 'BY 'secret'' at line 1' on query. Query: 'CREATE USER b IDENTIFIED BY 'secret''",
            "Error 'syntax near 'BY …'"
        ),
        ("on table a.t; Duplicate entry 'o'neil@x' for key 'mail'", "on table a.t; Duplicate entry '…' for key 'mail'"),
        ("Incorrect date value: '31.2.' for column `born`", "Incorrect date value: '…' for column `born`"),
        ("Duplicate entry 'the message was cut", "Duplicate entry '…"),
        ("Can't find record in 't'", "Can't find record in 't'"),
    ])
    func statementsAreCutAtTheirFirstLiteral(message: String, shown: String) {
        #expect(SQLErrorRedactor.withoutLiterals(message) == shown)
    }
}
