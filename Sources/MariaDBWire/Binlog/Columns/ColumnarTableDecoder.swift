/// Reassembles the rows of one table from its column streams.
final class ColumnarTableDecoder {
    let layout: RowImageLayout
    var heads = RowsEventHeaderCache()
    private var sections: [RowImageAssembler?] = Array(repeating: nil, count: RowImageKind.allCases.count)

    /// Reads the table's directory entry, and assigns its columns the next byte ranges of `streams`.
    init?(directory: inout ByteReader, streams: inout ByteReader) {
        guard let count = directory.varint(), count <= RowImageLayout.columnsMax else { return nil }
        var columns: [RowImageColumnFormat] = []
        for _ in 0..<count {
            guard let kind = directory.byte(), let width = directory.byte(),
                let form = RowImageColumnFormat(kind: kind, width: width)
            else { return nil }
            columns.append(form)
        }
        layout = RowImageLayout(columns: columns)
        guard let mask = directory.byte(), mask >> sections.count == 0 else { return nil }
        for index in sections.indices where mask >> index & 1 != 0 {
            guard let nulls = directory.varint().flatMap({ streams.range($0) }) else { return nil }
            let decoders = columns.compactMap { ColumnarValueDecoder($0, directory: &directory, streams: &streams) }
            guard decoders.count == count else { return nil }
            sections[index] = RowImageAssembler(nulls: nulls, decoders)
        }
    }

    func loadDictionaries(_ streams: UnsafeRawBufferPointer) -> Bool {
        sections.compactMap { $0?.columns }.allSatisfy { columns in
            columns.indices.allSatisfy { columns[$0].loadDictionary(streams) }
        }
    }

    /// Fills `rows` with the table's next rows. Returns false unless complete rows fill it exactly.
    func fill(
        _ rows: UnsafeMutableRawBufferPointer, _ images: RowsEventHeader, _ wanted: [RowImageKind],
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
final class RowImageAssembler {
    /// The unread part of the stream of null bitmaps.
    private var nulls: Range<Int>
    fileprivate let columns: UnsafeMutableBufferPointer<ColumnarValueDecoder>

    init(nulls: Range<Int>, _ columns: [ColumnarValueDecoder]) {
        self.nulls = nulls
        self.columns = .allocate(capacity: columns.count)
        _ = self.columns.initialize(from: columns)
    }

    deinit {
        columns.deinitialize()
        columns.deallocate()
    }

    /// Writes the next row image to `target`. Returns its length; nil if none is left, or it does not fit.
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

/// Decodes the values of one column in order. Offsets refer to the buffer that holds all streams.
struct ColumnarValueDecoder {

    private let coding: ColumnCompressionScheme
    private let form: RowImageColumnFormat
    private let first: Range<Int>
    /// The number of values in the column, and how many have been read.
    private let count: Int
    private var index = 0
    /// The column's second stream: the unread contents, or the dictionary indices.
    private var second: Range<Int>
    private var last: UInt64 = 0
    /// The location of each dictionary value in the streams, including its length prefix.
    private var entries: [Range<Int>] = []

    /// Reads the column's directory entry, and assigns it the next byte ranges of `streams`.
    init?(_ form: RowImageColumnFormat, directory: inout ByteReader, streams: inout ByteReader) {
        func nextStream() -> Range<Int>? { directory.varint().flatMap { streams.range($0) } }
        guard let coding = directory.byte().flatMap({ ColumnCompressionScheme(rawValue: $0) }),
            coding.isForVariableLength == (form.kind == .variable), let first = nextStream(),
            let second = coding.isForVariableLength ? nextStream() : first
        else { return nil }
        let width = Int(form.width)
        guard coding != .deltaPlanes || width <= DeltaEncoding.widthMax else { return nil }
        guard coding == .dictionary || first.count.isMultiple(of: width) else { return nil }
        (self.form, self.coding, self.first, self.second) = (form, coding, first, second)
        count = coding == .dictionary ? second.count : first.count / width
    }

    /// Indexes the column's dictionary, if it has one. Returns false if it is malformed.
    mutating func loadDictionary(_ streams: UnsafeRawBufferPointer) -> Bool {
        guard coding == .dictionary else { return true }
        var reader = ByteReader(UnsafeRawBufferPointer(rebasing: streams[first]))
        while reader.left > 0 {
            let start = first.lowerBound + reader.position
            guard entries.count < DictionaryEncodedColumn.entriesMax,
                let length = reader.integer(bytes: Int(form.width)),
                reader.skip(Int(length))
            else { return false }
            entries.append(start..<first.lowerBound + reader.position)
        }
        return true
    }

    /// Writes the column's next value, in row image format, to `target`, which holds `room` bytes. Returns the bytes
    /// written; nil if no value is left, or it does not fit.
    @inline(__always)
    mutating func next(
        _ bytes: UnsafePointer<UInt8>, to target: UnsafeMutablePointer<UInt8>, room: Int
    ) -> Int? {
        let width = Int(form.width)
        guard index < count, width <= room else { return nil }
        let place = index
        index += 1
        switch coding {
        case .planes:
            gather(bytes, place, to: target, width)
            return width
        case .deltaPlanes:
            gather(bytes, place, to: target, width)
            let isBigEndian = form.kind == .big
            last &+= DeltaEncoding.unzigzag(DeltaEncoding.load(target, width, isBigEndian))
            DeltaEncoding.store(last, target, width, isBigEndian)
            return width
        case .contents:
            gather(bytes, place, to: target, width)
            let length = littleEndianInteger(target, width)
            guard length <= second.count, length <= room - width else { return nil }
            (target + width).update(from: bytes + second.lowerBound, count: length)
            second = second.lowerBound + length..<second.upperBound
            return width + length
        case .dictionary:
            let number = Int(bytes[second.lowerBound + place])
            guard number < entries.count else { return nil }
            let entry = entries[number]
            guard entry.count <= room else { return nil }
            target.update(from: bytes + entry.lowerBound, count: entry.count)
            return entry.count
        }
    }

    @inline(__always)
    private func gather(
        _ bytes: UnsafePointer<UInt8>, _ place: Int, to target: UnsafeMutablePointer<UInt8>, _ width: Int
    ) {
        var from = first.lowerBound + place
        for plane in 0..<width {
            target[plane] = bytes[from]
            from += count
        }
    }
}
