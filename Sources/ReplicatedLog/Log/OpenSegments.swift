import ClusterCore
import Synchronization

/// An LRU cache of segment files open for reading. An evicted file stays open until its readers finish.
final class OpenSegments: Sendable {
    fileprivate struct Entry {
        let first: LSN
        /// ``LogState/layout`` when the file was opened: after a truncation, its name may refer to another file.
        let layout: UInt64
        let file: any DiskFile
    }

    private let filesMax: Int
    private let entries = Mutex<[Entry]>([])

    init(filesMax: Int) { self.filesMax = max(filesMax, 1) }

    func file(_ first: LSN, layout: UInt64, store: SegmentStore) throws(WALError) -> any DiskFile {
        if let known = entries.withLock({ $0.use(first, layout) }) { return known }
        let file = try store.open(first)
        entries.withLock { entries in
            entries.removeAll { $0.layout < layout || $0.first == first }
            if entries.count >= filesMax { entries.removeFirst() }
            entries.append(Entry(first: first, layout: layout, file: file))
        }
        return file
    }

    func closeAll() { entries.withLock { $0.removeAll() } }
}

extension [OpenSegments.Entry] {
    fileprivate mutating func use(_ first: LSN, _ layout: UInt64) -> (any DiskFile)? {
        guard let index = firstIndex(where: { $0.first == first && $0.layout == layout }) else { return nil }
        let entry = remove(at: index)
        append(entry)
        return entry.file
    }
}
