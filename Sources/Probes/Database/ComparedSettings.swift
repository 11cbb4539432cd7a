import MariaDBClient
import ServerSettings

/// The settings that must be equal on all servers. One may serve reads in place of another only if those that change
/// results match. (I17)
public struct ComparedSettings: Sendable, Hashable {
    public var values: [String: String]

    public init(_ values: [String: String]) { self.values = values }

    /// The variables that each probe reads as they are. The query below treats the three others separately.
    private static let variables: [String] = SettingCatalog.resultVariables.filter {
        !["block_encryption_mode", "character_set_collations", "time_zone"].contains($0)
    }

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

    /// Reads the variables that change results, or returns nil if the server's release lacks one. Blocks, but never
    /// behind a commit.
    public static func read(_ session: SQLSession) throws(SQLError) -> ComparedSettings? {
        var values: [String: String]
        do throws(SQLError) { values = try session.query(query).dictionaries.first ?? [:] } catch {
            guard error.errno == unknownVariable else { throw error }
            return nil
        }
        values["time_zone"] = values["time_zone"].map(describeZone)
        return ComparedSettings(values)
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

    /// These settings, and those of `other` that they lack.
    public func adding(_ other: ComparedSettings) -> ComparedSettings {
        ComparedSettings(values.merging(other.values) { own, _ in own })
    }

    /// The settings of one family that differ between two servers.
    public struct Difference: Sendable {
        public let family: SettingFamily
        /// Such as `time_zone is 'UTC+9:00' instead of 'UTC+0:00'`.
        public let description: String

        public var changesResults: Bool { family.comparison?.changesResults == true }
    }

    /// Settings that only one server has are ignored, and so are those that this release does not compare.
    public func differences(from other: ComparedSettings) -> [Difference] {
        var clauses: [String: (family: SettingFamily, texts: [String])] = [:]
        for (name, value) in values.sorted(by: { $0.key < $1.key }) {
            guard let expected = other.values[name], expected != value, let family = Self.family(of: name),
                family.comparison != nil
            else { continue }
            clauses[family.topic, default: (family, [])].texts.append("\(name) is '\(value)' instead of '\(expected)'")
        }
        return clauses.sorted { $0.key < $1.key }.map {
            Difference(family: $1.family, description: $1.texts.joined(separator: ", "))
        }
    }

    private static func family(of name: String) -> SettingFamily? {
        name.hasPrefix("mysql.")
            ? SettingCatalog.family(of: String(name.dropFirst("mysql.".count)), .systemTable)
            : SettingCatalog.family(of: name, .variable)
    }
}
