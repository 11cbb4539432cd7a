import MariaDBClient
import Statements

/// Makes a table's DDL give the same result on every Galera node. Their appliers ignore the session's settings.
package enum PortableDDL {
    private static let literalBytes: Int = "2030-01-01 00:00:00".utf8.count

    /// An applier keeps the time zone that a statement names until its server restarts. So on a Galera node, the statement
    /// runs in the server's own zone, and its times are converted to that.
    ///
    /// - Parameter statement: Its times are in UTC.
    package static func make(_ statement: String, for session: SQLSession) throws(SQLError) -> SQL {
        let isGalera: Bool = try session.query("SHOW GLOBAL VARIABLES LIKE 'wsrep_on'").rows.first?[1] == "ON"
        // The zone is named, because a standby site that replays the statement may have another one.
        let serverZone: String? = isGalera ? try session.query("SELECT @@global.time_zone").scalar : nil
        let zone: SQL = "\(value: serverZone ?? "+00:00")"
        var bytes: [UInt8] = Array(statement.utf8)
        for range in isGalera ? timestampLiterals(in: bytes) : [] {
            let utc: String = String(decoding: bytes[range], as: UTF8.self)
            // The zero date is the same in every zone, and gives NULL.
            let local: String? = try session.query("SELECT CONVERT_TZ(\(value: utc), '+00:00', \(zone))").scalar
            bytes.replaceSubrange(range, with: (local ?? utc).utf8.prefix(literalBytes))
        }
        let converted: SQL = SQL(unchecked: String(decoding: bytes, as: UTF8.self))
        return "SET STATEMENT time_zone = \(zone), innodb_strict_mode = 0 FOR \(converted)"
    }

    /// Where `SHOW CREATE TABLE` prints times in the session's zone: the defaults of `TIMESTAMP` columns, and the start of
    /// history partitions. The ranges leave out quotes and fractions of a second.
    static func timestampLiterals(in statement: [UInt8]) -> [Range<Int>] {
        var scanner: SQLScanner = SQLScanner(statement, dialect: [])
        var ranges: [Range<Int>] = []
        var isInTimestampColumn: Bool = false
        // The two tokens before the current one: a word in upper case, a backtick for a name, or else nothing.
        var previous: (String, String) = ("", "")
        while let token = scanner.next() {
            var current: String = ""
            switch token.kind {
            case .quotedName: current = "`"
            case .word:
                current = scanner.text(of: token).uppercased()
                if previous.1 == "`", current == "TIMESTAMP" { isInTimestampColumn = true }
            case .symbol(UInt8(ascii: ",")): isInTimestampColumn = false
            case .string where token.range.count >= literalBytes + 2:
                guard isInTimestampColumn && previous.1 == "DEFAULT" || previous == ("STARTS", "TIMESTAMP") else {
                    break
                }
                let start: Int = token.range.lowerBound + 1
                ranges.append(start..<start + literalBytes)
            default: break
            }
            previous = (previous.1, current)
        }
        return ranges
    }
}
