import ClusterCore
import NIOCore

/// Collects what a transaction changes, from its events. They may arrive in pieces of any size.
public struct TransactionScope: Sendable {
    public private(set) var rowTables: Set<TableName> = []
    public private(set) var statements: [StatementScope] = []
    private var pending: ByteBuffer = ByteBuffer()

    public init() {}

    public mutating func scan(_ bytes: ByteBuffer) {
        pending.discardReadBytes()
        pending.writeImmutableBuffer(bytes)
        while let event = pending.readEvent() {
            switch event.header.type {
            case .gtid, .annotateRows, .intvar, .rand, .userVariable, .xid: break
            case let type where type.hasRows: break
            case .tableMap:
                if let map = TableMapEvent(event.bytes) {
                    rowTables.insert(map.table)
                } else {
                    statements += [.unknown]
                }
            default: statements.append(StatementScope(event))
            }
        }
    }
}

/// Reduces transactions to their changes to some tables, for a server that has only those.
public struct TransactionSubset {
    private let keepsRows: (TableName) -> Bool
    private let keepsStatement: (StatementScope) -> Bool
    private let checksForeignKeys: (TableName) -> Bool

    private static let rowsFlagsOffset: Int = 6
    /// Where Q_FLAGS2 has its code in a QUERY event's body, and its bit for `foreign_key_checks = 0`.
    private static let queryFlagsOffset: Int = 13
    private static let queryWithoutForeignKeyChecks: UInt32 = 1 << 26

    /// - Parameter checksForeignKeys: False for a table whose parents lack their rows. Nothing cascades from it then.
    public init(
        keepsRows: @escaping (TableName) -> Bool, keepsStatement: @escaping (StatementScope) -> Bool,
        checksForeignKeys: @escaping (TableName) -> Bool
    ) {
        (self.keepsRows, self.keepsStatement, self.checksForeignKeys) = (keepsRows, keepsStatement, checksForeignKeys)
    }

    /// The events of a whole transaction that remain; nil if it changes nothing that is kept.
    public func filter(_ events: ByteBuffer) -> ByteBuffer? {
        var (rest, kept): (ByteBuffer, ByteBuffer) = (events, ByteBuffer())
        var (mappedIDs, isNeeded, isChecked): (Set<UInt64>, Bool, Bool) = ([], false, true)
        while let event = rest.readEvent() {
            var body: ByteBuffer = event.body.slice()
            switch event.header.type {
            case .annotateRows: continue
            case .tableMap:
                guard let map = TableMapEvent(event.bytes), keepsRows(map.table) else { continue }
                // The server reads the flag once for all tables of a statement.
                isChecked = (isChecked || mappedIDs.isEmpty) && checksForeignKeys(map.table)
                mappedIDs.insert(map.id)
            case let type where type.hasRows:
                let flags: UInt16 = body.getInteger(at: Self.rowsFlagsOffset, endianness: .little) ?? 0
                let isKept: Bool = TableMapEvent.id(in: event.bytes).map(mappedIDs.contains) ?? false
                let endsStatement: Bool = flags & RowChange.statementEnd != 0
                // The server skips rows that have no table map, but needs the event that ends their statement.
                guard isKept || endsStatement && !mappedIDs.isEmpty else { continue }
                if endsStatement { mappedIDs = [] }
                isNeeded = isNeeded || isKept
                guard !isChecked else { break }
                body.setInteger(flags | RowChange.noForeignKeyChecks, at: Self.rowsFlagsOffset, endianness: .little)
            case .query, .queryCompressed:
                if Self.controlsTransaction(event) { break }
                let statement: StatementScope = StatementScope(event)
                guard keepsStatement(statement) else { continue }
                isNeeded = true
                if case .tables(let tables) = statement, !tables.subjects.allSatisfy(checksForeignKeys) {
                    Self.disableForeignKeyChecks(in: &body)
                }
            default: break
            }
            kept.writeEvent(event.header, body: body)
        }
        return isNeeded ? kept : nil
    }

    private static func controlsTransaction(_ event: BinlogEvent) -> Bool {
        guard let text = QueryEvent(event.bytes)?.textBytes else { return false }
        return ["BEGIN", "COMMIT", "ROLLBACK", "SAVEPOINT"].contains { text.starts(with: $0.utf8) }
    }

    private static func disableForeignKeyChecks(in body: inout ByteBuffer) {
        guard
            let (code, flags) = body.getMultipleIntegers(
                at: queryFlagsOffset, endianness: .little, as: (UInt8, UInt32).self), code == 0
        else { return }
        body.setInteger(flags | queryWithoutForeignKeyChecks, at: queryFlagsOffset + 1, endianness: .little)
    }
}

extension StatementScope {
    fileprivate init(_ event: BinlogEvent) {
        let query: QueryEvent? = event.header.type.isQuery ? QueryEvent(event.bytes) : nil
        self = query.map { StatementScope($0.text, in: $0.schema, sqlMode: $0.sqlMode) } ?? .unknown
    }
}
