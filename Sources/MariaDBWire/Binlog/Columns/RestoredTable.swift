/// Reassembles the rows of one table from its column streams.
final class RestoredTable {
    let layout: RowLayout
    var heads = RowImagesCache()
    private var sections: [RestoredSection?]

    /// - Parameter section: Reads one section from the directory.
    init?(_ layout: RowLayout, mask: UInt8, _ section: (RowLayout) -> RestoredSection?) {
        self.layout = layout
        sections = []
        guard mask >> UInt8(RowSection.allCases.count) == 0 else { return nil }
        for index in 0..<RowSection.allCases.count {
            guard mask >> UInt8(index) & 1 != 0 else {
                sections.append(nil)
                continue
            }
            guard let read = section(layout) else { return nil }
            sections.append(read)
        }
    }

    /// Fills `rows` with the table's next rows.
    ///
    /// - Returns: False unless complete rows fill the buffer exactly.
    func fill(
        _ rows: UnsafeMutableRawBufferPointer, _ images: RowImages, _ wanted: [RowSection],
        _ streams: UnsafeRawBufferPointer
    ) -> Bool {
        guard let target = rows.baseAddress?.assumingMemoryBound(to: UInt8.self),
            let bytes = streams.baseAddress?.assumingMemoryBound(to: UInt8.self)
        else { return rows.isEmpty }
        var at = 0
        let open = wanted.compactMap { sections[$0.rawValue] }
        guard open.count == wanted.count else { return false }
        while at < rows.count {
            for index in open.indices {
                guard
                    let length = open[index].next(images.present[index], bytes, to: target + at, room: rows.count - at)
                else { return false }
                at += length
            }
        }
        return true
    }
}

/// Reassembles a table's row images of one kind from their column streams.
final class RestoredSection {
    /// The unread part of the stream of null bitmaps.
    private var nulls: Range<Int>
    private let columns: UnsafeMutableBufferPointer<ColumnCursor>

    init(nulls: Range<Int>, _ columns: [ColumnCursor]) {
        self.nulls = nulls
        self.columns = .allocate(capacity: columns.count)
        _ = self.columns.initialize(from: columns)
    }

    deinit {
        columns.deinitialize()
        columns.deallocate()
    }

    /// Writes the next row image to `target`.
    ///
    /// - Returns: Its length; nil if none is left, or it does not fit.
    @inline(__always)
    func next(
        _ present: [Int], _ bytes: UnsafePointer<UInt8>, to target: UnsafeMutablePointer<UInt8>, room: Int
    ) -> Int? {
        var at = (present.count + 7) / 8
        guard at <= nulls.count, at <= room, let columns = columns.baseAddress else { return nil }
        target.update(from: bytes + nulls.lowerBound, count: at)
        nulls = nulls.lowerBound + at..<nulls.upperBound
        for index in 0..<present.count where target[index >> 3] >> UInt8(truncatingIfNeeded: index & 7) & 1 == 0 {
            guard let length = columns[present[index]].next(bytes, to: target + at, room: room - at) else { return nil }
            at += length
        }
        return at
    }
}
