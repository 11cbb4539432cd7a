import ClusterCore
import Foundation
import ReplicatedLog
import Replication

/// How one era of a bridge's archived log relates to what its primary site held. A cluster needs no timeline, because
/// there nothing commits before it is in the log.
struct BackupTimeline: Codable, Equatable, Sendable {
    /// The point at which a forced failover left an earlier era.
    struct Fork: Codable, Equatable, Sendable {
        var era: UInt64
        /// The last entry that both eras have.
        var lsn: LSN
    }

    /// A time in which the capture kept up with the primary site, so that the log's times are commit times.
    struct Period: Codable, Equatable, Sendable {
        var since: Date
        var until: Date
        /// The ends of the log at ``since`` and at ``until``.
        var entries: ClosedRange<LSN>
    }

    var era: UInt64
    var parent: Fork?
    /// The last entry that this timeline describes.
    private(set) var end: LSN
    /// The times that can be restored, the oldest first.
    private(set) var periods: [Period] = []
    /// The entries before which the log lacks transactions, because the nodes had lost their binlogs.
    private(set) var gaps: [LSN] = []
    /// The transactions that are known to be missing from the log: the sites' baselines at ``end``.
    private var baseline: GTIDState
    /// Whether the last period can still grow.
    private var isCurrent: Bool = false

    /// Bounds the stored object while the capture keeps falling behind.
    private static let periodsMax: Int = 10_000

    init(era: UInt64, after end: LSN, baseline: GTIDState) {
        self.era = era
        self.end = end
        self.baseline = baseline
    }

    /// The timeline of a new era, which shares this one's log through `lsn`.
    func forked(at lsn: LSN, era: UInt64) -> BackupTimeline {
        var child = BackupTimeline(era: era, after: min(end, lsn), baseline: baseline)
        child.parent = Fork(era: self.era, lsn: lsn)
        if isCurrent, end <= lsn, let last = periods.last { child.confirm(last.until) }
        return child
    }

    /// Adds the next batch of the log.
    mutating func append(_ header: LogBatchHeader) {
        end = header.last
        switch (header.kind, header.time) {
        case (.membership, _): break
        // A no-op starts a term. The previous leader's site may have taken writes that the log lacks.
        case (.noOp, _), (_, nil): isCurrent = false
        case (_, let time?): confirm(time)
        }
    }

    /// Adds the baseline of the membership at ``end``, where the log's own position is `logged`.
    mutating func append(baseline new: GTIDState, logged: GTIDState) {
        if !GTIDPosition(baseline.gtids + logged.gtids).covers(new.position) {
            gaps.append(end)
            isCurrent = false
        }
        baseline.advance(to: new)
    }

    /// Records that at `time`, the primary site held exactly the log through ``end``.
    mutating func confirm(_ time: Date) {
        if isCurrent, let last = periods.popLast() {
            periods.append(
                Period(since: last.since, until: max(last.until, time), entries: last.entries.lowerBound...end))
        } else {
            if periods.count >= Self.periodsMax { dropShortestPeriod() }
            periods.append(Period(since: time, until: time, entries: end...end))
        }
        isCurrent = true
    }

    private mutating func dropShortestPeriod() {
        let lengths = periods.map { $0.until.timeIntervalSince($0.since) }
        if let index = lengths.indices.min(by: { lengths[$0] < lengths[$1] }) { periods.remove(at: index) }
    }

    /// Continues after `lsn`, because the entries up to there are no longer available.
    mutating func skip(to lsn: LSN) { if lsn > end { (end, isCurrent) = (lsn, false) } }

    /// Drops what no base backup needs any more.
    mutating func forget(before lsn: LSN) {
        periods = periods.dropLast().filter { $0.entries.upperBound >= lsn } + periods.suffix(1)
        gaps.removeAll { $0 < lsn }
    }
}

extension BackupTimeline {
    private static let headersPerRead: Int = 4_096

    /// Adds the entries of `log` through `last`, and the primary site's watermark if it is among them. Blocks.
    mutating func follow(_ log: Log, through last: LSN, watermark: CaptureWatermark?) throws {
        skip(to: log.first.previous)
        let watermark = watermark.flatMap { log.term(at: $0.position.lsn) == $0.position.term ? $0 : nil }
        if let watermark, watermark.position.lsn == end { confirm(watermark.time) }
        while end < last {
            let headers = try log.headers(from: end.next, limit: Self.headersPerRead).filter { $0.last <= last }
            if headers.isEmpty { return }
            for header in headers {
                append(header)
                if header.kind == .membership, let members = try log.read(from: end, bytesMax: 1).first?.membership() {
                    append(baseline: members.galeraBaseline, logged: try log.state(through: end))
                }
                if let watermark, watermark.position.lsn == end { confirm(watermark.time) }
            }
        }
    }

    /// The timeline with which `log` continues in `era`: the stored one, or a fork of the era before it.
    static func resuming(_ stored: [BackupTimeline], era: UInt64, in log: Log) -> BackupTimeline? {
        if let own = stored.first(where: { $0.era == era }) { return own }
        for parent in stored.filter({ $0.era < era }).sorted(by: { $0.era > $1.era }) {
            // Eras never decrease along the log, so a binary search finds the parent's last entry.
            var (low, high) = (log.first.previous, log.last)
            while low < high {
                let middle = LSN((low.rawValue + high.rawValue + 1) / 2)
                if log.term(at: middle)?.era ?? era <= parent.era { low = middle } else { high = middle.previous }
            }
            if log.term(at: low)?.era == parent.era { return parent.forked(at: low, era: era) }
        }
        return nil
    }
}

extension LogBatchHeader {
    /// When the leader appended this batch; nil if that says nothing about when its transactions committed.
    var time: Date? { appendedMs.map { Date(timeIntervalSince1970: Double($0) / 1_000) } }
}
