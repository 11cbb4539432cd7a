/// The storage format of each column in a table's row images, from its TABLE_MAP event.
struct RowLayout: Hashable, Sendable {
    var columns: [ColumnForm]

    /// MariaDB's limit on the columns of a table.
    static let columnsMax = 4_096

    /// Finds the column types and their metadata in the body of a TABLE_MAP event. Both are length-encoded, and follow
    /// the table id (6 bytes), flags (2), database and table (each a length byte, the name and a NUL).
    static func fields(ofTableMap body: UnsafeRawBufferPointer) -> (types: Range<Int>, metadata: ArraySlice<UInt8>)? {
        var bytes = ByteReader(body)
        guard bytes.skip(8), let database = bytes.byte(), bytes.skip(Int(database) + 1), let table = bytes.byte(),
            bytes.skip(Int(table) + 1), let types = bytes.lengthEncodedRange(), types.count <= columnsMax,
            let metadata = bytes.lengthEncodedRange()
        else { return nil }
        return (types, ArraySlice(body[metadata]))
    }

    /// Parses the body of a TABLE_MAP event. Nil if a column type has no known value size.
    init?(tableMap body: UnsafeRawBufferPointer) {
        guard var fields = Self.fields(ofTableMap: body) else { return nil }
        columns = []
        columns.reserveCapacity(fields.types.count)
        for type in body[fields.types] {
            guard let form = ColumnForm(type: type, metadata: &fields.metadata) else { return nil }
            columns.append(form)
        }
    }

    init(columns: [ColumnForm]) { self.columns = columns }
}
