import ClusterCore

extension Log {
    /// A segment file, as `wolfscale wal` lists it.
    public struct SegmentSummary: Hashable, Sendable {
        public let path: String
        public let first: LSN
        /// The segment's last LSN; less than `first` if the segment is empty.
        public let last: LSN
        /// The length of the file, reserved space included.
        public let fileBytes: UInt64
        /// When the segment was created, in seconds since 1970.
        public let created: UInt64
        /// When the segment was sealed, in seconds since 1970; nil for the active segment.
        public let sealed: UInt64?
        /// Whether a fragmented transaction continues in the next segment, so that a purge cannot end with this one.
        public let endsInTransaction: Bool
    }

    /// How many segments and bytes a purge removed.
    public struct PurgeResult: Hashable, Sendable {
        public var segments = 0
        public var bytes: UInt64 = 0

    }

    /// All segments, oldest first.
    public var segments: [SegmentSummary] {
        monitor.withLock { state in
            state.segments.enumerated().map { index, segment in
                SegmentSummary(
                    path: store.path(segment.first), first: segment.first, last: segment.last,
                    fileBytes: segment.fileBytes,
                    created: segment.header.created, sealed: segment.sealedAt,
                    endsInTransaction: index + 1 < state.segments.count
                        && state.segments[index + 1].header.history.open != nil)
            }
        }
    }

    /// The total size of the segment files, including preallocated space.
    public var sizeBytes: UInt64 { monitor.withLock { $0.segments.reduce(0) { $0 + $1.fileBytes } } }

    /// About how many bytes of batches lie after `lsn`: exact for recent ones, else to within `indexIntervalBytes`.
    public func bytes(after lsn: LSN) -> UInt64 {
        monitor.withLock { state in
            guard lsn < state.last else { return 0 }
            if let first = state.recent.first, lsn >= first { return UInt64(state.recent.bytes(after: lsn)) }
            var bytes = UInt64(state.queuedBytes)
            for segment in state.segments where segment.last > lsn && !segment.isEmpty {
                let start =
                    lsn < segment.first ? UInt64(segment.header.headerBytes) : segment.start(for: lsn.next).offset
                bytes += segment.end - min(start, segment.end)
            }
            return bytes
        }
    }

    /// Removes the oldest segments that end at or before `through` and were sealed before `olderThan`. Never removes
    /// the active segment or splits a fragmented transaction. Blocks, so do not call it on the event loop.
    ///
    /// After an error the segments count as removed. The next open finds their files again.
    /// - Parameter olderThan: Seconds since 1970.
    public func purge(through: LSN, olderThan: UInt64) throws(WALError) -> PurgeResult {
        let removed = monitor.withLock { $0.purge(through: through, olderThan: olderThan) }
        try store.remove(removed.map(\.first))
        return PurgeResult(segments: removed.count, bytes: removed.reduce(0) { $0 + $1.fileBytes })
    }
}

extension WALSharedState {
    /// Drops purgeable segments from the in-memory state and returns them, oldest first.
    fileprivate mutating func purge(through: LSN, olderThan: UInt64) -> [WALSegment] {
        var count = 0
        for index in segments.indices.dropLast() {
            guard let sealedAt = segments[index].sealedAt, segments[index].last <= through, sealedAt < olderThan else {
                break
            }
            if segments[index + 1].header.history.open == nil { count = index + 1 }
        }
        guard count > 0 else { return [] }
        let removed = Array(segments.prefix(count))
        segments.removeFirst(count)
        layout += 1
        while termRuns.count > 1, termRuns[1].first <= base.next { termRuns.removeFirst() }
        return removed
    }
}
