import ClusterCore
import Foundation

/// Seeded names and values that break careless quoting, splitting and comparing.
public struct HostileText {
    private static let pieces: [String] = [
        "'", "'\u{301}", "`", "`\u{301}", "\"", "\\", "\\'", "\\\u{301}", "\u{600}'", ".", ".\u{301}", ": ", ";", "\n",
        "\r\n", "\t", "%", "_", "?", "-- ", "#", "/*", "*/", "(", "),", "@", "\u{301}", "\u{4E2D}\\", "\u{1FEF}",
    ]

    private var random: SplitMix64
    /// Every piece is used once before any is used again.
    private var unused: [String] = []

    /// Prints the seed. `WOLFSCALE_HOSTILE_SEED` chooses another one.
    public init() {
        let seed: UInt64 = ProcessInfo.processInfo.environment["WOLFSCALE_HOSTILE_SEED"].flatMap { UInt64($0) } ?? 1
        print("WOLFSCALE_HOSTILE_SEED=\(seed)")
        random = SplitMix64(seed: seed)
    }

    public init(seed: UInt64) { random = SplitMix64(seed: seed) }

    /// A valid name of a schema, table, column or user.
    public mutating func name() -> String { text(pieces: 7) + "n" }

    /// A string, which may also have the characters that no name can have.
    public mutating func value() -> String {
        text(pieces: 3) + (Bool.random(using: &random) ? "\0😀" : "") + text(pieces: 2)
    }

    private mutating func text(pieces count: Int) -> String {
        if unused.count < count { unused = Self.pieces.shuffled(using: &random) + unused }
        defer { unused.removeLast(count) }
        return unused.suffix(count).joined()
    }
}
