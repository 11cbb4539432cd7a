import MariaDBWire

/// Identifies some rows of one table by hashes of their keys. The hashes are stable, so they can be stored.
package struct RowKeys: Codable, Sendable, Equatable {
    /// The positions of the key's columns.
    private var columns: [Int] = []
    private var hashes: Set<UInt64> = []

    /// Further rows are not remembered.
    private static let countMax: Int = 2_000

    package init() {}

    /// - Parameter row: A value for each of the table's columns.
    package mutating func insert(_ row: [BinlogColumnValue], keyColumns: [Int]) {
        if keyColumns != columns { self = RowKeys() }
        columns = keyColumns
        if hashes.count < Self.countMax, let hash = hash(of: row) { hashes.insert(hash) }
    }

    /// If DDL has changed the table's key, only the other rows remain.
    package mutating func formUnion(_ other: RowKeys) {
        if other.hashes.isEmpty { return }
        guard other.columns == columns else { return self = other }
        for hash in other.hashes where hashes.count < Self.countMax { hashes.insert(hash) }
    }

    package func contains(_ row: [BinlogColumnValue]) -> Bool { hash(of: row).map(hashes.contains) ?? false }

    /// FNV-1a over the key's values.
    private func hash(of row: [BinlogColumnValue]) -> UInt64? {
        guard columns.allSatisfy(row.indices.contains) else { return nil }
        return columns.map { Self.bytes(of: row[$0]) }.flatMap { Array("\($0.count):".utf8) + $0 }
            .reduce(0xCBF2_9CE4_8422_2325) { ($0 ^ UInt64($1)) &* 0x100_0000_01B3 }
    }

    private static func bytes(of value: BinlogColumnValue) -> [UInt8] {
        switch value {
        case .null, .omitted: [0xFF, 0]
        case .integer(_, let bits), .unsigned(let bits): Array(String(bits).utf8)
        case .decimal(let text), .temporal(let text): Array(text.utf8)
        case .float(let number): Array(String(number.bitPattern).utf8)
        case .double(let number): Array(String(number.bitPattern).utf8)
        // A binlog omits the trailing zeros of some types, and a query does not.
        case .bytes(let bytes): Array(bytes.prefix(bytes.lastIndex { $0 != 0 }.map { $0 + 1 } ?? 0))
        }
    }
}
