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

    @Test(
        arguments: [
            (1062, "Duplicate entry 'x' for key 4711' for key 'mail'"),
            (1062, "Doppelter Eintrag '4711' für Schlüssel 'mail'"),
            (1526, "Table has no partition for value 4711"),
            (
                1761,
                "Foreign key constraint for table 't', record '4711' would lead to a duplicate entry in table 'c', key 'k'"
            ),
            (1146, "Error 'x' on query. Default database: 'a'. Query: 'INSERT INTO t VALUES (4711)'"),
        ] as [(UInt32, String)])
    func noDescriptionHasARowValue(errno: UInt32, message: String) {
        #expect(!SQLError(kind: .server, errno: errno, message: message).description.contains("4711"))
    }
}
