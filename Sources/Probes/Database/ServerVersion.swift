import Foundation

/// A MariaDB version, `10.11.19`, without its suffixes.
public struct ServerVersion: Sendable, Hashable, Comparable, CustomStringConvertible {
    public var major: Int
    public var minor: Int
    public var patch: Int

    public init(_ major: Int, _ minor: Int, _ patch: Int) {
        self.major = major
        self.minor = minor
        self.patch = patch
    }

    /// Parses `@@version` or a greeting, `5.5.5-10.11.19-MariaDB-log` included; nil for anything else.
    public init?(_ text: some StringProtocol) {
        let parts = text.split(separator: "-")
        let number = parts.first == "5.5.5" && parts.count > 1 ? parts[1] : parts.first
        let digits = (number ?? "").split(separator: ".").map { Int($0) }
        guard digits.count == 3, let major = digits[0], let minor = digits[1], let patch = digits[2] else { return nil }
        self.init(major, minor, patch)
    }

    /// Parses what a program of MariaDB's prints for `--version`: `mariadbd  Ver 10.11.19-MariaDB-…`; nil for anything else.
    public init?(programOutput text: String) {
        guard text.contains("MariaDB"), let start = text.range(of: "Ver ") else { return nil }
        self.init(text[start.upperBound...].prefix { $0.isNumber || $0 == "." } + "-MariaDB")
    }

    public var description: String { "\(major).\(minor).\(patch)" }

    /// A MariaDB release series, such as `10.11`. Releases in one series can read each other's data directories.
    public struct Series: Sendable, Hashable, Comparable, CustomStringConvertible {
        public var major: Int
        public var minor: Int

        public init(_ major: Int, _ minor: Int) {
            self.major = major
            self.minor = minor
        }

        /// The series on which WolfScale's tests run.
        public static let tested: [Series] = [Series(10, 11), Series(11, 8)]
        /// The series that WolfScale is written for.
        public static let accepted: [Series] = (tested + [Series(10, 6), Series(11, 4), Series(12, 3)]).sorted()

        public var description: String { "\(major).\(minor)" }
        public static func < (a: Series, b: Series) -> Bool { (a.major, a.minor) < (b.major, b.minor) }
    }

    public var series: Series { Series(major, minor) }

    public static func < (a: ServerVersion, b: ServerVersion) -> Bool {
        (a.major, a.minor, a.patch) < (b.major, b.minor, b.patch)
    }

    /// The first release to upgrade to, if this one has MDEV-38260: a sequence or `CREATE TABLE … SELECT` that arrives
    /// through a replica channel hangs the other Galera nodes. Nil if it is not affected.
    public var applierHangFix: ServerVersion? {
        let affected: [(first: ServerVersion, fix: ServerVersion)] = [
            (ServerVersion(10, 11, 11), ServerVersion(10, 11, 19)), (ServerVersion(11, 4, 5), ServerVersion(11, 4, 13)),
            (ServerVersion(11, 7, 2), ServerVersion(11, 8, 9)), (ServerVersion(12, 0, 0), ServerVersion(12, 3, 3)),
        ]
        // No community release of 10.6 has the fix.
        if series == Series(10, 6), patch >= 21 { return affected[0].fix }
        return affected.first { ($0.first..<$0.fix).contains(self) }?.fix
    }

    /// The first release to upgrade to, if this one has MDEV-35465: on a Galera node, a parallel applier that has to
    /// repeat a transaction stops or hangs. Nil if it is not affected.
    public var parallelRetryFix: ServerVersion? {
        let fixes: [ServerVersion] = [
            ServerVersion(10, 6, 21), ServerVersion(10, 11, 11), ServerVersion(11, 4, 5), ServerVersion(11, 7, 2),
        ]
        return fixes.first { series <= $0.series }.flatMap { self < $0 ? $0 : nil }
    }

    /// Whether `init_rpl_role=SLAVE` makes crash recovery remove the transactions that were never acknowledged
    /// (MDEV-33465): 10.6.19, 10.11.9, 11.4.3 and what follows in each series.
    public var truncatesUnacknowledgedTail: Bool {
        switch (major, minor) {
        case (10, 6): patch >= 19
        case (10, 11): patch >= 9
        case (11, 4): patch >= 3
        case (11, 5): patch >= 2
        case (11, 6...): true
        default: major >= 12
        }
    }
}
