/// Limits and constants of the columnar encoding, shared by encoder and decoder.
enum EventColumns {
    /// The limit on the total number of columns, over all tables that are encoded together.
    static let columnsMax = 16_384
    /// The marker for a rows event that is stored verbatim. Any other marker is the table's index plus one.
    static let asItIs = 0

    /// The table id: the first six bytes of the body of a TABLE_MAP or rows event.
    static func tableID(_ content: UnsafeRawBufferPointer) -> UInt64? {
        guard content.count >= 8 else { return nil }
        return content.prefix(6).reversed().reduce(0) { $0 << 8 | UInt64($1) }
    }
}

/// Caches the last parsed rows event header of each event type, because consecutive events usually repeat it.
struct RowImagesCache {
    private var heads: [[UInt8]] = Array(repeating: [], count: RowSection.allCases.count)
    private var images: [RowImages?] = Array(repeating: nil, count: RowSection.allCases.count)

    mutating func images(_ content: UnsafeRawBufferPointer, _ sections: [RowSection], columns: Int) -> RowImages? {
        guard let slot = sections.first?.rawValue else { return nil }
        let head = heads[slot]
        if let known = images[slot], content.count >= head.count,
            head.withUnsafeBytes({ $0.elementsEqual(UnsafeRawBufferPointer(rebasing: content.prefix(head.count))) })
        {
            return known
        }
        guard let read = RowImages(content, images: sections.count, columns: columns) else { return nil }
        heads[slot] = Array(content.prefix(read.headBytes))
        images[slot] = read
        return read
    }
}
