/// Decodes the values of one column in order. Offsets refer to the buffer that holds all streams.
struct ColumnCursor {

    private let coding: ColumnCoding
    private let form: ColumnForm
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
    init?(_ form: ColumnForm, directory: inout ByteReader, streams: inout ByteReader) {
        func nextStream() -> Range<Int>? { directory.varint().flatMap { streams.range($0) } }
        guard let coding = directory.byte().flatMap({ ColumnCoding(rawValue: $0) }),
            coding.isForVariableLength == (form.kind == .variable), let first = nextStream(),
            let second = coding.isForVariableLength ? nextStream() : first
        else { return nil }
        let width = Int(form.width)
        guard coding != .differencePlanes || width <= ColumnDifferences.widthMax else { return nil }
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
            guard entries.count < ValueDictionary.entriesMax, let length = reader.integer(bytes: Int(form.width)),
                reader.skip(Int(length))
            else { return false }
            entries.append(start..<first.lowerBound + reader.position)
        }
        return true
    }

    /// Writes the column's next value to `target`, in row image format.
    ///
    /// - Parameter room: The capacity of `target` in bytes.
    /// - Returns: The bytes written; nil if no value is left, or it does not fit.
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
        case .differencePlanes:
            gather(bytes, place, to: target, width)
            let isBig = form.kind == .big
            last &+= ColumnDifferences.unfolded(ColumnDifferences.load(target, width, isBig))
            ColumnDifferences.store(last, target, width, isBig)
            return width
        case .contents:
            gather(bytes, place, to: target, width)
            let length = littleInteger(target, width)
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
