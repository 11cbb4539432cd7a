import ClusterCore

/// Measures lag on one clock: for how long this site has known of a write at the primary site that it has not applied.
struct ReplicationLagTracker {
    /// When the primary site first reported each position, in ascending order.
    private var reports: [(lsn: LSN, at: ClusterCore.Instant)] = []
    private var lastReport: ClusterCore.Instant

    private static let reportsMax = 1_024
    /// Reports come twice a second. After this silence, the primary site may have writes that nobody here knows of.
    private static let silenceMax = Duration.milliseconds(2_500)

    init(now: ClusterCore.Instant) { lastReport = now }

    mutating func record(_ lsn: LSN, applied: LSN, now: ClusterCore.Instant) {
        // Writes that the primary site made while its reports were missing may be as old as its last report.
        let since = now.duration(since: lastReport) > Self.silenceMax ? lastReport : now
        lastReport = now
        // A forced failover can truncate the log, so reported positions may decrease.
        reports.removeAll { $0.lsn <= applied || $0.lsn > lsn }
        if lsn > reports.last?.lsn ?? applied { reports.append((lsn, since)) }
        if reports.count > Self.reportsMax { reports = stride(from: 0, to: reports.count, by: 2).map { reports[$0] } }
    }

    func lag(applied: LSN, now: ClusterCore.Instant) -> Duration {
        if let oldest = reports.first(where: { $0.lsn > applied }) { return now.duration(since: oldest.at) }
        let silence = now.duration(since: lastReport)
        return silence > Self.silenceMax ? silence : .zero
    }
}

/// Tells whether the applier is what keeps a site behind. A slow link adds to the lag too, but not to this.
struct ApplierPace {
    /// Whether the applier needs ten seconds or more for what this agent already has.
    private(set) var isBehind: Bool = false
    private var target: (lsn: LSN, since: ClusterCore.Instant)?

    private static let delayMax: Duration = .seconds(10)

    mutating func observe(applied: LSN, due: LSN, at now: ClusterCore.Instant) {
        if let target, applied < min(target.lsn, due) {
            isBehind = isBehind || now - target.since >= Self.delayMax
            return
        }
        isBehind = isBehind && applied < due && target.map { now - $0.since >= Self.delayMax } == true
        target = (due, now)
    }
}
