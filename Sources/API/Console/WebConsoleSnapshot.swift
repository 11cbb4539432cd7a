import APIModel
import Foundation
import NIOCore

/// The current cluster state that the web console shows: the payload of a `snapshot` event.
struct WebConsoleSnapshot: Sendable, Equatable, Encodable {
    /// The health summary at the top of the console page.
    var summary: String
    var cluster: ClusterStatus
    /// The status of the node that serves the console page.
    var status: NodeStatus
    var rates: WebConsoleTrafficRates
    /// The most recent chart point.
    var point: WebConsoleChartPoint?
    /// The charts' present values.
    var present: WebConsoleChartPoint
    var jobs: [JobStatus]

    init(
        cluster: ClusterStatus, status: NodeStatus, rates: WebConsoleTrafficRates, point: WebConsoleChartPoint?,
        present: WebConsoleChartPoint, jobs: [JobStatus]
    ) {
        summary = [cluster.summary, cluster.sites].compactMap(\.self).joined(separator: " ")
        self.cluster = cluster
        self.status = status
        self.rates = rates
        self.point = point
        self.present = present
        // The passing of time alone must not make a snapshot differ from the last.
        self.present.time = 0
        self.jobs = jobs
        // All viewers get the same snapshot, whatever their roles.
        self.status.verification?.hideRowValues()
        // Blank out recent contact times and round-trip times: their jitter would make every snapshot differ.
        for index in self.cluster.members.indices {
            if let contact = self.cluster.members[index].lastContactMS, contact < 2_500 {
                self.cluster.members[index].lastContactMS = 0
            }
        }
        for index in self.status.links.indices { self.status.links[index].rttMS = nil }
    }
}

/// Encodes an event in the `text/event-stream` format.
enum ServerSentEvent {
    static func encode(_ name: String, _ value: some Encodable) throws -> ByteBuffer {
        var buffer = ByteBuffer(string: "event: \(name)\ndata: ")
        // Compact JSON contains no newline, so it fits on one `data:` line.
        buffer.writeBytes(try JSONEncoder.sorted.encode(value))
        buffer.writeString("\n\n")
        return buffer
    }
}

/// The cluster's throughput and latency, derived from two counter readings a few seconds apart.
struct WebConsoleTrafficRates: Sendable, Equatable, Encodable {
    /// The traffic on the link from one member to another.
    struct LinkRate: Sendable, Equatable, Encodable {
        var from: String
        var to: String
        var isUp: Bool
        var roundTripMS: Double?
        var bytesPerSecond: Double

        enum CodingKeys: String, CodingKey {
            case from, to
            case isUp = "up"
            case roundTripMS = "rtt_ms"
            case bytesPerSecond = "bytes_per_s"
        }
    }

    var commitsPerSecond = 0.0
    /// The average time that a commit waits for the quorum; nil if no commit waited.
    var commitMS: Double?
    /// Replication lag keyed by `node.id`. Members whose lag is unknown are omitted.
    var lagSeconds: [String: Double] = [:]
    var flows: [LinkRate] = []

    enum CodingKeys: String, CodingKey {
        case flows
        case commitsPerSecond = "commits_per_s"
        case commitMS = "commit_ms"
        case lagSeconds = "lag_s"
    }
}

/// A reading of all members' traffic counters at one instant.
struct ClusterTrafficSample: Sendable {
    var at: ContinuousClock.Instant
    /// Each member's counters, keyed by `node.id`.
    var members: [String: MemberTrafficCounters]

    /// Computes rates between two readings. A counter that decreased, because its agent restarted, counts as unchanged.
    func rates(since earlier: ClusterTrafficSample) -> WebConsoleTrafficRates {
        let seconds = max((at - earlier.at) / .seconds(1), 0.001)
        var rates = WebConsoleTrafficRates()
        var (commits, waited) = (0.0, 0.0)
        for (id, member) in members.sorted(by: { $0.key < $1.key }) {
            rates.lagSeconds[id] = member.lagSeconds
            let before = earlier.members[id]
            if let before, member.commits > before.commits {
                commits += Double(member.commits - before.commits)
                waited += max(0, member.commitSeconds - before.commitSeconds)
            }
            for link in member.links {
                let sent = before?.links.first { $0.to == link.to }?.bytesSent ?? link.bytesSent
                rates.flows.append(
                    WebConsoleTrafficRates.LinkRate(
                        from: id, to: link.to, isUp: link.isUp, roundTripMS: link.roundTripMS.map(Self.rounded),
                        bytesPerSecond: link.bytesSent > sent
                            ? Self.rounded(Double(link.bytesSent - sent) / seconds) : 0))
            }
        }
        rates.commitsPerSecond = Self.rounded(commits / seconds)
        if waited > 0 { rates.commitMS = Self.rounded(waited / commits * 1_000) }
        return rates
    }

    /// Rounds to two significant digits. With more, every snapshot would differ from the last and be sent.
    private static func rounded(_ value: Double) -> Double {
        guard value > 0, value.isFinite else { return 0 }
        var unit = 1.0
        while value / unit >= 100 { unit *= 10 }
        while value / unit < 10, unit > 0.001 { unit /= 10 }
        return (value / unit).rounded() * unit
    }
}
