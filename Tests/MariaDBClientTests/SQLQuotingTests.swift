import ClusterCore
import LabSupport
import MariaDBClient
import Testing

@Suite("Quoting") struct SQLQuotingTests {
    @Test func namesAndValuesSurviveEverySQLMode() async throws {
        var hostile: HostileText = HostileText()
        let samples: [(name: String, value: String)] = (0..<12).map { _ in ("n" + hostile.name(), hostile.value()) }
        try await withSession(SharedServer.schema("quoting_modes")) { session throws(SQLError) in
            let list: String? = try session.query(
                "SELECT ENUM_VALUE_LIST FROM information_schema.SYSTEM_VARIABLES WHERE VARIABLE_NAME = 'SQL_MODE'"
            ).scalar
            let modes: [String] = list?.fields(separatedBy: ",") ?? []
            #expect(modes.contains("NO_BACKSLASH_ESCAPES") && modes.contains("EMPTY_STRING_IS_NULL"))
            for mode in modes + [modes.joined(separator: ","), ""] {
                try session.query("SET sql_mode = \(value: mode)" as SQL)
                for (name, value) in samples {
                    let query: SQL = "SELECT \(value: value) AS \(identifier: name), \(literal: value), \(value: "")"
                    for result in [try session.query(query), try session.execute(query, [])] {
                        #expect(result.columns[0].exact == name.exact, "\(mode)")
                        #expect(result.rows[0].map { $0?.exact } == [value.exact, value.exact, ""], "\(mode)")
                    }
                }
            }
        }
    }

    /// The proxy composes statements for sessions with any character set.
    @Test(arguments: ["binary", "latin1", "utf8mb3", "gbk", "sjis", "big5"])
    func valuesSurviveTheCharacterSet(_ name: String) async throws {
        var hostile: HostileText = HostileText()
        let values: [String] = (0..<12).map { _ in hostile.value() }
        try await withSession(SharedServer.schema("quoting_" + name)) { session throws(SQLError) in
            try session.query("SET NAMES \(word: name)" as SQL)
            for value in values {
                let found: String? = try session.query("SELECT HEX(\(value: value))" as SQL).scalar
                #expect(found?.lowercased() == Array(value.utf8).hex)
            }
        }
    }

    @Test func aLiteralSurvivesAProgramThatSetsTheMode() async throws {
        try await withSession(SharedServer.schema("quoting_program")) { session throws(SQLError) in
            try session.query("BEGIN NOT ATOMIC SET sql_mode = 'NO_BACKSLASH_ESCAPES'; END")
            let found: String? = try session.query("SELECT \(literal: "\\'")" as SQL).scalar
            #expect(found == "\\'")
        }
    }

    @Test(arguments: ["ANSI", "NO_BACKSLASH_ESCAPES"])
    func anAccountGetsItsPasswordAndOnlyItsSchema(mode: String) async throws {
        var hostile: HostileText = HostileText()
        let (user, password, schema) = (mode + hostile.name(), "\\" + hostile.name(), mode + "_%\\")
        var login: SQLConfiguration = try await SharedServer.schema(mode + "-other\\")
        try await withSession(login) { session throws(SQLError) in
            let account: SQL = "\(literal: user)@localhost"
            let statements: [SQL] = [
                "SET sql_mode = \(value: mode)", "CREATE DATABASE \(identifier: schema)",
                "CREATE USER \(account) IDENTIFIED BY \(literal: password)",
                "GRANT SELECT ON \(schemaPattern: schema).* TO \(account)",
            ]
            for statement in statements { try session.query(statement) }
        }
        (login.user, login.password, login.database) = (user, password, schema)
        let visible: [[String?]] = try await withSession(login) { session throws(SQLError) in
            try session.query("SHOW DATABASES LIKE \(literal: mode + "%")" as SQL).rows
        }
        #expect(visible == [[schema]])
    }

    @Test func onlyWordsAndNumbersStayUnquoted() {
        let sql: SQL = "\(word: "a_1") \(word: "a b") \(setting: "-1.5") \(setting: "1-1") \(setting: "nan")"
        #expect(sql.text == "a_1 `a b` -1.5 '1-1' 'nan'")
    }

    @Test func tableNamesAreComparedAndSplitByBytes() {
        let names: [TableName] = ["\u{E9}", "e\u{301}", "\u{301}`.x"].map { TableName(schema: "a.b", name: $0) }
        #expect(Set(names).count == names.count)
        for name in names {
            #expect(TableName(name.quoted.text) == name)
            #expect(TableName.candidates(for: name.description).contains(name))
        }
    }
}
