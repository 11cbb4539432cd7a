/// Makes ids that are unique in the cluster and rise with time: 41 bits of milliseconds since ``epochMs``, 10 bits of the
/// node's number, 12 bits of a sequence within the millisecond. The topmost bit stays 0, so an id fits a BIGINT until 2093.
public struct SnowflakeIDGenerator: Sendable, Hashable {
    /// 2024-01-01T00:00:00Z, in milliseconds since 1970.
    public static let epochMs: UInt64 = 1_704_067_200_000
    public static let idsPerMs: UInt16 = 4_096
    /// How far the clock may jump back before id generation pauses. Until then ids use the last timestamp seen.
    public static let toleratedBackwardJumpMs: UInt64 = 1_000

    public enum Outcome: Sendable, Hashable {
        case id(UInt64)
        /// Retry at this time, in milliseconds since 1970: the current millisecond's ids are used up, or the clock
        /// jumped back too far.
        case waitUntil(ms: UInt64)
        /// The clock is before the epoch or after its end in 2093.
        case clockOutOfRange
    }

    public let node: NodeNumber
    /// The timestamp of the last id, in milliseconds since ``epochMs``.
    private var lastMs: UInt64 = 0
    /// The next id's sequence number within the millisecond `lastMs`.
    private var sequence: UInt16 = 0

    /// - Parameter startingAfterMs: The millisecond since 1970 of the last id that this node may have made before; ids
    ///   begin after it. Zero trusts the clock to be past it.
    public init(node: NodeNumber, startingAfterMs: UInt64 = 0) {
        self.node = node
        if startingAfterMs >= SnowflakeIDGenerator.epochMs {
            lastMs = startingAfterMs - SnowflakeIDGenerator.epochMs + 1
        }
    }

    /// - Parameter nowMs: Milliseconds since 1970. May jump back; no id is ever made twice.
    public mutating func next(nowMs: UInt64) -> Outcome {
        guard nowMs >= SnowflakeIDGenerator.epochMs, nowMs - SnowflakeIDGenerator.epochMs < 1 << 41, lastMs < 1 << 41
        else {
            return .clockOutOfRange
        }
        let now = nowMs - SnowflakeIDGenerator.epochMs
        if now > lastMs {
            lastMs = now
            sequence = 0
        }
        if lastMs - now > SnowflakeIDGenerator.toleratedBackwardJumpMs {
            return .waitUntil(ms: lastMs + SnowflakeIDGenerator.epochMs)
        }
        guard sequence < SnowflakeIDGenerator.idsPerMs else {
            return .waitUntil(ms: lastMs + 1 + SnowflakeIDGenerator.epochMs)
        }
        defer { sequence += 1 }
        return .id(lastMs << 22 | UInt64(node.rawValue) << 12 | UInt64(sequence))
    }

    /// The millisecond since 1970 in which an id was made.
    public static func milliseconds(of id: UInt64) -> UInt64 { (id >> 22) + epochMs }
    public static func nodeNumber(of id: UInt64) -> UInt16 { UInt16(id >> 12 & 0x3FF) }
    public static func sequence(of id: UInt64) -> UInt16 { UInt16(id & 0xFFF) }
}
