import MariaDBClient
import Testing

@testable import DataTransfer

/// The text of statements that a copy sends.
@Suite struct CopyTextTests {
    private let head = "INSERT INTO `a(`.`it's` (`x\\`,`y``),(`) VALUES  "

    private func halves(_ rows: String) -> [String]? {
        InsertBuilder.halves(of: Array((head + rows).utf8)).map {
            [$0.0, $0.1].map { String(decoding: $0, as: UTF8.self) }
        }
    }

    @Test func aBatchIsSplitBetweenRowsOnly() {
        let (first, second) = (#"(1,'\'),(`')"#, #"(NULL,'\\')"#)
        #expect(halves(first) == nil)
        #expect(halves("\(first),\(second)") == [head + first, head + second])
    }

    @Test func oneSplitIsolatesALargeRow() {
        let large = "(3,'\(String(repeating: "x", count: 500))')"
        #expect(halves("(1,''),(2,''),\(large)") == [head + "(1,''),(2,'')", head + large])
    }

    @Test func binaryDefaultsBecomeHexadecimal() throws {
        let shown = Array("(`it's` binary(4) DEFAULT '".utf8) + [0xFF] + Array(#"\0''\\' COMMENT 'ä''s')"#.utf8)
        let text = try ShowCreateTableReader.text(of: shown) { _ in nil }
        #expect(text == "(`it's` binary(4) DEFAULT X'ff00275c' COMMENT 'ä''s')")
    }

    @Test func fourByteCharactersInMembersAndDefaultsAreRestored() throws {
        let shown = """
            CREATE TABLE `t` (
              `e``'` enum('a','why?','it''s?') DEFAULT '?' COMMENT '?',
              `s` set('a','b','?'),
              `t` text DEFAULT '?',
              KEY `k` (`s`) COMMENT ' DEFAULT ''?'
            )
            """
        var asked: [ShowCreateTableReader.Literal] = []
        let text = try ShowCreateTableReader.text(of: Array(shown.utf8)) { literal in
            asked.append(literal)
            return ["why?", "it's😀", "😁", "😂"][asked.count - 1]
        }
        #expect(
            asked == [
                .member(column: "`e``'`", number: 2), .member(column: "`e``'`", number: 3),
                .defaultValue(column: "`e``'`"), .member(column: "`s`", number: 4),
            ])
        #expect(text == shown.replacing("s?') DEFAULT '?'", with: "s😀') DEFAULT '😁'").replacing("b','?", with: "b','😂"))
    }

    @Test func privilegesOfLaterReleasesAreMasked() {
        #expect(
            GrantTables.withoutNewerPrivileges(#"{"access":1099511627775,"version_id":110809}"#)
                == #"{"access":549755813887,"version_id":110809}"#)
        let root = #"{"access":18446744073709551615}"#
        #expect(GrantTables.withoutNewerPrivileges(root) == root)
    }
}
