import ClusterCore
import MariaDBClient
import Testing

@testable import DataTransfer
@testable import MariaDBServer
@testable import Verification

@Suite struct ServerDefinitionsTests {
    private let leader = SchemaAndGrantDefinitions([
        "account old@%": "{}", "account old@%: rights on shop.*": "SELECT,INSERT", "account new@%": "{}",
        "account new@%: role r1": "granted", "procedure shop.p": "root@%\nSELECT 1",
        "table shop.t": "BASE TABLE InnoDB",
        "table shop.t: column id": "1 int(11) NOT NULL", "table shop.v": "VIEW", "table shop.v: column id": "1 int(11)",
        "view shop.v": "SELECT 1",
    ])

    private func texts(_ change: (inout SchemaAndGrantDefinitions) -> Void) -> [String] {
        var member = leader
        change(&member)
        return leader.differences(at: member).map { $0.description(at: "db-2") }
    }

    @Test func aDifferenceSaysWhatIsWhere() {
        #expect(texts { _ in } == [])
        #expect(
            texts { $0.texts["account old@%: rights on shop.*"] = "SELECT" } == [
                "account old@%: rights on shop.*: SELECT at db-2, and SELECT, INSERT at the leader"
            ])
        #expect(
            texts { $0.texts["account old@%: rights on crm.*"] = "SELECT" } == [
                "account old@%: rights on crm.*: SELECT, at db-2 only"
            ])
        #expect(
            texts { $0.texts["account new@%: role r1"] = nil } == ["account new@%: role r1: granted, missing at db-2"])
        // Nobody reads a whole procedure in a log line.
        #expect(texts { $0.texts["procedure shop.p"] = "root@%\nSELECT 2" } == ["procedure shop.p differs at db-2"])
    }

    /// A part of a hash is enough to try out guesses.
    @Test func noPasswordHashIsShown() {
        let hash = "0123456789ab"
        let found = texts {
            $0.texts["account old@%: authentication"] = "ed25519 \(hash)"
            $0.texts["server crm"] = "mysql 10.0.0.1 3306 crm app \(hash)"
        }
        #expect(found == ["account old@%: authentication is at db-2 only", "server crm is at db-2 only"])
    }

    @Test func ofAMissingObjectThePartsAreNotListed() {
        #expect(
            texts { member in member.texts = member.texts.filter { !$0.key.description.hasPrefix("account new@%") } }
                == [
                    "account new@% is missing at db-2"
                ])
        let found = texts { member in
            member.texts["database crm"] = "utf8mb4_general_ci"
            member.texts["table crm.a"] = "BASE TABLE InnoDB"
            member.texts["table crm.a: column id"] = "1 int(11)"
        }
        #expect(found == ["database crm: utf8mb4_general_ci, at db-2 only"])
        // A view's columns are listed like those of a table.
        let view = texts { member in
            member.texts["view shop.v"] = nil
            member.texts["table shop.v"] = nil
            member.texts["table shop.v: column id"] = nil
        }
        #expect(view == ["view shop.v: SELECT 1, missing at db-2"])
    }

    @Test func whatWasCutIsComparedByItsChecksum() {
        func check(_ text: String, _ sum: String) -> ChecksumResult {
            ChecksumResult(item: text, rows: "1", checksum: sum)
        }
        let long = "procedure shop.p\n" + String(repeating: "x", count: 255 - 17)
        let one = SchemaAndGrantDefinitions([check("", "0"), check(long, "1"), check("role r1\n{}", "5")])
        #expect(one.texts.keys.sorted() == ["procedure shop.p", "role r1"])
        let other = SchemaAndGrantDefinitions([check(long, "2"), check("role r1\n{}", "5")])
        #expect(one.differences(at: other).map(\.name) == ["procedure shop.p"])
    }

    @Test func rangesCoverAllTablesOnce() {
        let names = ["a.1", "a.2", "a.3", "b.1", "b.2"].compactMap { TableName($0) }.map { TableNameRange.Name($0) }
        let parts = TableNameRange.parts(of: names, size: 2)
        #expect(parts.map(\.after) == [nil, names[1], names[3]] && parts.map(\.through) == [names[1], names[3], nil])
        #expect(TableNameRange.parts(of: [], size: 2) == [TableNameRange()])
        #expect(TableNameRange.parts(of: Array(names[..<2]), size: 2) == [TableNameRange()])
        #expect(parts[1].condition().text.contains("TABLE_SCHEMA = 'b' AND TABLE_NAME <= '1'"))
        #expect(
            TableNameRange(only: TableNameRange.Name(TableName(schema: "it's", name: "a.b"))).condition()
                == "TABLE_SCHEMA = 'it''s' AND TABLE_NAME = 'a.b'"
        )
    }

    @Test func theLeadersRowsAreLoggedInAFormThatChangesNothingThere() throws {
        let table = try #require(MySQLSchemaTable.tables(of: "account o'b@%").first { $0.name == "roles_mapping" })
        let owner = MySQLSchemaTable.accountOwner
        // With an index that finds nothing, the server would log nothing.
        #expect(table.deletion(of: "account o'b@%", except: []).text.hasSuffix("WHERE \(owner) = 'account o''b@%'"))
        #expect(
            table.deletion(of: "role r1", except: ["25,61,72"]).text.hasSuffix(
                "AND CONCAT_WS(',', HEX(Host), HEX(User), HEX(Role)) NOT IN ('25,61,72')"))
        #expect(
            table.insertion(["X'25', X'61', X'72', X'59'"]).text.hasSuffix(
                "VALUES (X'25', X'61', X'72', X'59') ON DUPLICATE KEY UPDATE Admin_option = VALUES(Admin_option)"))
        // An event that runs at the leader does not at followers.
        let event = try #require(MySQLSchemaTable.tables(of: "event shop.e").first)
        #expect(
            event.select.text.contains("'SLAVESIDE_DISABLED'")
                && !event.insertion([""]).text.contains("status = VALUES"))
        #expect(!MySQLSchemaTable.holds("table shop.t") && MySQLSchemaTable.holds("package body shop.p"))
    }
}
