import ClusterCore

extension LogWriter {
    /// Removes all entries after `after`: first from memory, so that readers stop seeing them, then from disk, newest
    /// segment first.
    func truncate(after: LSN) throws(WALError) {
        let plan = try planTruncation(after: after)
        let removed = monitor.withLock { state in state.truncate(plan) }
        guard let place = plan.place else { return }
        do throws(WALError) {
            try store.remove(removed.reversed())
            if !removed.isEmpty { file = try store.open(place.first) }
            zeroedEnd = 0
            try store.truncate(file, to: place.end)
            let size = try file.size()
            monitor.withLock { $0.segments[$0.segments.count - 1].fileBytes = size }
        } catch {
            fail(error)
            throw error
        }
    }

    /// Removes all entries and restarts the log after `baseline`.
    func reset(to baseline: RaftSnapshotMetadata) throws(WALError) {
        do throws(WALError) {
            let firsts = monitor.withLock { $0.segments.map(\.first) }
            try store.remove(firsts.reversed())
            let header = SegmentHeader(
                first: baseline.position.lsn.next, previousTerm: baseline.position.term, created: options.nowSeconds,
                history: LogGTIDTracker(frontier: GTIDHighWaterMarks(baseline.state)))
            let created = try store.create(header)
            file = created.file
            zeroedEnd = 0
            monitor.withLock { $0.reset(to: created.segment) }
        } catch {
            fail(error)
            throw error
        }
    }

    private func planTruncation(after: LSN) throws(WALError) -> WALTruncationPlan {
        let (view, durable) = try monitor.withLock { state throws(WALError) in
            try state.checkInRange(after)
            if let batch = state.recent.batch(holding: after), batch.last != after {
                throw .notOnBatchBoundary(after: after, batchFirst: batch.first, batchLast: batch.last)
            }
            return (state.view(of: state.segmentIndex(of: after)), state.durable)
        }
        let history = try scan.history(through: after)
        guard after < durable else { return WALTruncationPlan(after: after, history: history, place: nil) }
        let end = try scan.offset(after: after, in: view.segment, layout: view.layout)
        return WALTruncationPlan(
            after: after, history: history, place: WALTruncationPlan.FilePosition(first: view.segment.first, end: end))
    }
}

/// The state that the log will have after a truncation.
struct WALTruncationPlan {
    struct FilePosition {
        /// The first LSN of the segment that becomes the active one.
        let first: LSN
        /// The file offset at which the segment is truncated.
        let end: UInt64
    }

    let after: LSN
    let history: LogGTIDTracker
    /// Where to truncate on disk; nil if none of the removed entries was written yet.
    let place: FilePosition?
}

extension WALSharedState {
    /// Truncates the in-memory state and returns the first LSNs of the dropped segments, ascending.
    mutating func truncate(_ plan: WALTruncationPlan) -> [LSN] {
        recent.truncate(after: plan.after)
        last = plan.after
        appended = plan.history
        taken = min(taken, last)
        generation += 1
        layout += 1
        termRuns.removeAll { $0.first > last }
        defer { queuedBytes = recent.bytes(after: durable) }
        guard let place = plan.place else { return [] }
        durable = last
        written = plan.history
        let removed = segments.filter { $0.first > place.first }.map(\.first)
        segments.removeAll { $0.first > place.first }
        segments[segments.count - 1].truncate(after: last, end: place.end, history: written)
        return removed
    }

    mutating func reset(to segment: WALSegment) {
        var fresh = WALSharedState(segments: [segment], history: segment.header.history)
        fresh.generation = generation + 1
        fresh.layout = layout + 1
        fresh.statistics = statistics
        fresh.request = request
        fresh.isClosing = isClosing
        self = fresh
    }
}

extension WALSegment {
    mutating func truncate(after lsn: LSN, end: UInt64, history: LogGTIDTracker) {
        index.truncate(after: lsn, history: history)
        termRuns.removeAll { $0.first > lsn }
        memberships.removeAll { $0 > lsn }
        last = lsn
        self.end = end
        sealedAt = nil
    }
}
