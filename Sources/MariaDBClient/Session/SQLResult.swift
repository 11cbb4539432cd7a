import CMariaDB

/// A statement's fully buffered result. For results of unknown size, use ``SQLSession/stream(_:row:)``.
public struct SQLResult: Sendable, Hashable {
    /// The columns' names; empty for a statement without a result set.
    public var columns: [String] = []
    /// The values as text, in the order of `columns`; nil is NULL. Bytes that are not UTF-8 are replaced.
    public var rows: [[String?]] = []
    public var affectedRows: UInt64 = 0
    /// The first AUTO_INCREMENT value that the statement generated; 0 if there was none.
    public var lastInsertID: UInt64 = 0
    public var warnings = 0
    /// The tracked system variables (`session_track_system_variables`) that the server reported as changed.
    public var trackedVariables: [String: String] = [:]

    /// The first value of the first row; nil when there is none or it is NULL.
    public var scalar: String? { rows.first?.first ?? nil }

    /// The rows as dictionaries keyed by column name, without NULL values. If names repeat, the last column wins.
    public var dictionaries: [[String: String]] {
        rows.map { row in
            var entry: [String: String] = [:]
            for (name, value) in zip(columns, row) { entry[name] = value }
            return entry
        }
    }
}

/// One row of a streamed result; valid only inside the callback that receives it.
public struct SQLRow: ~Copyable {
    let fields: UnsafeMutablePointer<UnsafeMutablePointer<CChar>?>
    let lengths: UnsafeMutablePointer<UInt>
    public let count: Int

    /// The value's bytes; nil is NULL.
    /// - Precondition: `index` is below `count`.
    public func bytes(_ index: Int) -> UnsafeRawBufferPointer? {
        precondition(index >= 0 && index < count, "column \(index) of a row of \(count)")
        guard let field = fields[index] else { return nil }
        return UnsafeRawBufferPointer(start: field, count: Int(lengths[index]))
    }

    /// The value as text; nil is NULL. Bytes that are not UTF-8 are replaced.
    public subscript(index: Int) -> String? { bytes(index).map { String(decoding: $0, as: UTF8.self) } }
}

/// One row of a streamed result, in the server's binary form; valid only inside the callback that receives it.
public struct SQLBinaryResultRow: ~Copyable {
    /// The buffer size per value. A longer value is fetched separately once its length is known. Numbers converted to
    /// text must fit at once, because libmariadb rounds them to the buffer.
    private static let slotBytes = 128

    public let columns: [SQLColumn]
    private let binds: UnsafeMutableBufferPointer<MYSQL_BIND>
    private let statement: UnsafeMutablePointer<MYSQL_STMT>
    private let buffer: UnsafeMutableRawBufferPointer
    private let lengths: UnsafeMutableBufferPointer<UInt>
    private let nulls: UnsafeMutableBufferPointer<my_bool>

    init(_ columns: [SQLColumn], _ statement: UnsafeMutablePointer<MYSQL_STMT>) {
        let count = columns.count
        self.columns = columns
        self.statement = statement
        binds = .allocate(capacity: count)
        buffer = .allocate(byteCount: max(1, count) * Self.slotBytes, alignment: 8)
        lengths = .allocate(capacity: count)
        nulls = .allocate(capacity: count)
        binds.initialize(repeating: MYSQL_BIND())
        lengths.initialize(repeating: 0)
        nulls.initialize(repeating: 0)
        for (index, column) in columns.enumerated() {
            let (type, size) =
                switch column.kind {
                case .integer: (MYSQL_TYPE_LONGLONG, 8)
                case .float: (MYSQL_TYPE_FLOAT, 4)
                case .double: (MYSQL_TYPE_DOUBLE, 8)
                case .bits, .binary, .geometry: (MYSQL_TYPE_BLOB, Self.slotBytes)
                case .decimal, .time, .text, .json: (MYSQL_TYPE_STRING, Self.slotBytes)
                }
            binds[index].buffer_type = type
            binds[index].buffer = buffer.baseAddress.map { $0 + index * Self.slotBytes }
            binds[index].buffer_length = UInt(size)
            binds[index].length = lengths.baseAddress.map { $0 + index }
            binds[index].is_null = nulls.baseAddress.map { $0 + index }
            if case .integer(isUnsigned: true, _) = column.kind { binds[index].is_unsigned = 1 }
        }
    }

    deinit {
        binds.deallocate()
        buffer.deallocate()
        lengths.deallocate()
        nulls.deallocate()
    }

    /// Makes the statement fetch its rows into these buffers. Returns false on failure.
    func bind() -> Bool { mysql_stmt_bind_result(statement, binds.baseAddress) == 0 }

    func text(_ index: Int) -> String? {
        isNull(index) ? nil : withBytes(index) { String(decoding: $0, as: UTF8.self) }
    }

    public func isNull(_ index: Int) -> Bool { nulls[index] != 0 }

    /// An integer column's value as a 64-bit pattern, whether the column is signed or not.
    public func integer(_ index: Int) -> UInt64 {
        buffer.load(fromByteOffset: index * Self.slotBytes, as: UInt64.self)
    }
    public func float(_ index: Int) -> Float { buffer.load(fromByteOffset: index * Self.slotBytes, as: Float.self) }
    public func double(_ index: Int) -> Double {
        buffer.load(fromByteOffset: index * Self.slotBytes, as: Double.self)
    }

    /// Calls `body` with the bytes of a value that is neither an integer nor a floating-point number.
    public func withBytes<Result>(_ index: Int, _ body: (UnsafeRawBufferPointer) -> Result) -> Result {
        let length = Int(lengths[index])
        guard length > Self.slotBytes else {
            let start = index * Self.slotBytes
            return body(UnsafeRawBufferPointer(rebasing: buffer[start..<start + length]))
        }
        let whole = UnsafeMutableRawBufferPointer.allocate(byteCount: length, alignment: 1)
        defer { whole.deallocate() }
        var bind = MYSQL_BIND()
        bind.buffer_type = binds[index].buffer_type
        bind.buffer = whole.baseAddress
        bind.buffer_length = UInt(length)
        _ = mysql_stmt_fetch_column(statement, &bind, UInt32(index), 0)
        return body(UnsafeRawBufferPointer(whole))
    }
}
