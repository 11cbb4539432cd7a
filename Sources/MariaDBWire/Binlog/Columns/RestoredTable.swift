/// Reassembles the rows of one table from its column streams.
final class RestoredTable {
    let layout: RowLayout
    var heads = RowImagesCache()
    private var sections: [RestoredSection?] = Array(repeating: nil, count: RowSection.allCases.count)

    /// Reads the table's directory entry, and assigns its columns the next byte ranges of `streams`.
    init?(directory: inout ByteReader, streams: inout ByteReader) {
        guard let count = directory.varint(), count <= RowLayout.columnsMax else { return nil }
        var columns: [ColumnForm] = []
        for _ in 0..<count {
            guard let kind = directory.byte(), let width = directory.byte(),
                let form = ColumnForm(kind: kind, width: width)
            else { return nil }
            columns.append(form)
        }
        layout = RowLayout(columns: columns)
        guard let mask = directory.byte(), mask >> sections.count == 0 else { return nil }
        for index in sections.indices where mask >> index & 1 != 0 {
            guard let nulls = directory.varint().flatMap({ streams.range($0) }) else { return nil }
            let decoders = columns.compactMap { ColumnCursor($0, directory: &directory, streams: &streams) }
            guard decoders.count == count else { return nil }
            sections[index] = RestoredSection(nulls: nulls, decoders)
        }
    }

    func loadDictionaries(_ streams: UnsafeRawBufferPointer) -> Bool {
        sections.compactMap { $0?.columns }.allSatisfy { columns in
            columns.indices.allSatisfy { columns[$0].loadDictionary(streams) }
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
    fileprivate let columns: UnsafeMutableBufferPointer<ColumnCursor>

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
