import MariaDBClient

/// A server may serve reads in place of another only if these global variables match. (I17)
public struct ResultAffectingVariables: Sendable, Hashable {
    public var values: [String: String]

    public init(_ values: [String: String]) { self.values = values }

    private static let variables = [
        "character_set_server", "collation_server", "default_regex_flags",
        "default_week_format", "div_precision_increment", "group_concat_max_len", "init_connect", "lc_time_names",
        "lower_case_table_names", "max_recursive_iterations", "max_sort_length", "old_mode", "sql_auto_is_null",
        "sql_mode", "sql_select_limit", "tx_isolation",
    ]

    private static let unknownVariable: UInt32 = 1193

    /// Time zones are compared by their offsets at these times, because `SYSTEM` means another zone on each host.
    private static let times = ["2005-03-30", "2025-01-15", "2025-03-20", "2025-07-15"]

    private static let query: SQL = {
        let offsets: [SQL] = times.map {
            "TIMESTAMPDIFF(MINUTE, \(value: $0), CONVERT_TZ(\(value: $0), '+00:00', @@global.time_zone))"
        }
        let values: [SQL] = variables.map { "@@global.\(word: $0) AS \(word: $0)" }
        return """
            SELECT \(values.joined(separator: ", ")), \
            /*M!110201 @@global.character_set_collations AS character_set_collations, */ \
            /*M!110201 @@global.block_encryption_mode AS block_encryption_mode, */ \
            CONCAT_WS(',', \(offsets.joined(separator: ", "))) AS time_zone
            """
    }()

    /// Reads the variables, or returns nil if the server's release lacks one. Blocks, but never behind a commit.
    public static func read(_ session: SQLSession) throws(SQLError) -> ResultAffectingVariables? {
        var values: [String: String]
        do throws(SQLError) { values = try session.query(query).dictionaries.first ?? [:] } catch {
            guard error.errno == unknownVariable else { throw error }
            return nil
        }
        values["time_zone"] = values["time_zone"].map(describeZone)
        return ResultAffectingVariables(values)
    }

    /// Formats a time zone's sampled offsets in minutes: `60,60,60,60` becomes `UTC+1:00`.
    private static func describeZone(minutes: String) -> String {
        let offsets = minutes.split(separator: ",").compactMap { Int($0) }.map { offset in
            "UTC\(offset < 0 ? "-" : "+")\(abs(offset) / 60):\(abs(offset) % 60 < 10 ? "0" : "")\(abs(offset) % 60)"
        }
        return Set(offsets).count == 1 ? offsets[0] : offsets.joined(separator: "/")
    }

    /// An FNV-1a hash of the settings, for comparing them between servers.
    public var digest: String {
        let bytes = values.sorted { $0.key < $1.key }.flatMap { "\($0.key)=\($0.value)\n".utf8 }
        return String(bytes.reduce(UInt32(0x811C_9DC5)) { ($0 ^ UInt32($1)) &* 0x0100_0193 }, radix: 16)
    }

    /// Describes each differing setting, like `time_zone is 'UTC+9:00' instead of 'UTC+0:00'`. Settings that only one
    /// server has are ignored.
    public func differences(from other: ResultAffectingVariables) -> [String] {
        values.sorted { $0.key < $1.key }.compactMap { name, value in
            guard let expected = other.values[name], expected != value else { return nil }
            return "\(name) is '\(value)' instead of '\(expected)'"
        }
    }
}
