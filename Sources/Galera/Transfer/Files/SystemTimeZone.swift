import MariaDBClient

/// The rules of a server's `SYSTEM` time zone. The server reports only an abbreviation, so they are measured.
package struct SystemTimeZone: Equatable, Sendable, CustomStringConvertible {
    /// From `time` on, in seconds since 1970, the zone is `offset` seconds ahead of UTC.
    private struct Transition: Equatable {
        var time: Int
        var offset: Int32
    }

    private var transitions: [Transition]

    private static let sampleSeconds: Int = 7 * 86_400

    init(of session: SQLSession) throws(SQLError) {
        func offsets(at times: [Int]) throws(SQLError) -> [Int32] {
            let terms: [SQL] = times.map { "TIMESTAMPDIFF(SECOND, '1970-01-01', FROM_UNIXTIME(\($0))) - \($0)" }
            let query: SQL =
                "SET STATEMENT time_zone = SYSTEM FOR SELECT CONCAT_WS(',', 0, \(terms.joined(separator: ", ")))"
            let values: [Int32] = try session.query(query).scalar?.split(separator: ",").compactMap { Int32($0) } ?? []
            if values.count == times.count + 1 { return Array(values.dropFirst()) }
            throw SQLError(kind: .client, message: "the server does not report the offsets of its time zone")
        }
        // From MariaDB 11.5 on, a TIMESTAMP reaches the year 2106.
        let hasLateTimes: Bool = try session.query("SELECT FROM_UNIXTIME(\(Int(UInt32.max)))").scalar != nil
        let end: Int = hasLateTimes ? Int(UInt32.max) : Int(Int32.max)
        let times: [Int] = Array(stride(from: 86_400, to: end, by: Self.sampleSeconds))
        let sampled: [Int32] = try offsets(at: times)
        // Each change lies after `low`, and not after `high`. All are narrowed down together.
        var changes: [(low: Int, high: Int, offset: Int32)] = times.indices.dropFirst()
            .filter { sampled[$0] != sampled[$0 - 1] }.map { (times[$0 - 1], times[$0], sampled[$0]) }
        while changes.contains(where: { $0.high - $0.low > 1 }) {
            let middles: [Int] = changes.map { ($0.low + $0.high) / 2 }
            for (index, offset) in try offsets(at: middles).enumerated() {
                if offset == changes[index].offset {
                    changes[index].high = middles[index]
                } else {
                    changes[index].low = middles[index]
                }
            }
        }
        transitions =
            [Transition(time: 0, offset: sampled[0])]
            + changes.map { Transition(time: $0.high, offset: $0.offset) }
    }

    /// Reads a ``description``.
    init?(_ text: String) {
        let pairs: [[Int]] = text.split(separator: ",").map { $0.split(separator: ":").compactMap { Int($0) } }
        guard !pairs.isEmpty, pairs.allSatisfy({ $0.count == 2 }), Set(pairs.map { $0[1] }).count <= UInt8.max else {
            return nil
        }
        transitions = pairs.map { Transition(time: $0[0], offset: Int32(clamping: $0[1])) }
    }

    package var description: String { transitions.map { "\($0.time):\($0.offset)" }.joined(separator: ",") }

    /// The zone as a file of version 2 of RFC 8536, which the variable `TZ` can name.
    package var zoneFile: [UInt8] {
        func bytes(_ number: some FixedWidthInteger) -> [UInt8] { withUnsafeBytes(of: number.bigEndian) { Array($0) } }
        var offsets: [Int32] = []
        for transition in transitions where !offsets.contains(transition.offset) { offsets.append(transition.offset) }
        let abbreviation: [UInt8] = Array("SRC\0".utf8)
        func block(_ transitions: [Transition]) -> [UInt8] {
            var block: [UInt8] = Array("TZif2".utf8) + [UInt8](repeating: 0, count: 15)
            block += [0, 0, 0, transitions.count, offsets.count, abbreviation.count].flatMap { bytes(Int32($0)) }
            block += transitions.flatMap { bytes(Int64($0.time)) }
            block += transitions.map { UInt8(offsets.firstIndex(of: $0.offset) ?? 0) }
            block += offsets.flatMap { bytes($0) + [0, 0] }
            return block + abbreviation
        }
        // Readers skip the first block, whose times have 32 bits. The footer has no rule for later years.
        return block([]) + block(transitions) + Array("\n\n".utf8)
    }
}
