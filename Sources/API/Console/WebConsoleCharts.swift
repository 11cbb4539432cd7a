import APIModel
import ClusterCore
import Foundation

/// Where the web console keeps its charts while the agent is stopped.
public struct WebConsoleChartStore: Sendable {
    /// What the previous run of the agent has saved.
    let saved: [UInt8]?
    let save: @Sendable ([UInt8]) async -> Void

    public init(saved: [UInt8]? = nil, save: @escaping @Sendable ([UInt8]) async -> Void = { _ in }) {
        self.saved = saved
        self.save = save
    }
}

/// One point of the web console's charts, covering ten seconds. An unknown value is nil, and leaves a gap.
struct WebConsoleChartPoint: Sendable, Equatable, Codable {
    /// Unix time in seconds.
    var time: Int
    var commitsPerSecond: Double?
    var commitMS: Double?
    /// The highest replication lag of any member; nil while a member with a database is offline, or needs a copy.
    var lagSeconds: Double?
    /// On a bridge, the age of the oldest write that only the primary site may have, in whole seconds.
    var atRiskSeconds: Double?
    /// The combined throughput of all peer links.
    var bytesPerSecond: Double

    enum CodingKeys: String, CodingKey {
        case time
        case commitsPerSecond = "commits_per_s"
        case commitMS = "commit_ms"
        case lagSeconds = "lag_s"
        case atRiskSeconds = "at_risk_s"
        case bytesPerSecond = "bytes_per_s"
    }

    /// - Parameter atRiskSeconds: What the leader reports. It may be another site, which waits to take over.
    init(_ rates: WebConsoleTrafficRates, of cluster: ClusterStatus, atRiskSeconds: Double?, at time: Date) {
        // Without a witness, the primary site's agent is the only voter.
        let voters: [MemberStatus] = cluster.members.filter(\.role.votes)
        let primary: MemberStatus? =
            cluster.members.first { $0.id == cluster.primaryID } ?? (voters.count == 1 ? voters.first : nil)
        // A Galera cluster keeps committing without its agent.
        let silent: MemberStatus? = cluster.bridge == true && primary?.state == .offline ? primary : nil
        let silence: Double? = silent?.lastContactMS.map { Double($0) / 1_000 }
        let databases: [MemberStatus] = cluster.members.filter(\.role.hasDatabase)
        let isLagKnown: Bool = !databases.contains { $0.state == .offline || $0.state == .needsProvision }
        // A copy of the log is of no use to a site that lacks the data.
        let hasStandby: Bool = databases.contains { $0.id != primary?.id && $0.state != .needsProvision }

        self.time = Int(time.timeIntervalSince1970)
        commitsPerSecond = silent == nil ? rates.commitsPerSecond : nil
        commitMS = rates.commitMS
        lagSeconds = isLagKnown ? rates.lagSeconds.values.max() ?? 0 : nil
        self.atRiskSeconds = hasStandby ? (silence ?? atRiskSeconds)?.rounded(.down) : nil
        bytesPerSecond = rates.flows.reduce(0) { $0 + $1.bytesPerSecond }
    }
}

extension [WebConsoleChartPoint] {
    /// The points of the hour before `time`. A clock that was set back makes it drop the later ones.
    func lastHour(before time: Int) -> [WebConsoleChartPoint] {
        filter { $0.time > time - 3_600 && $0.time < time }.suffix(WebConsoleFeed.pointsMax - 1)
    }
}
