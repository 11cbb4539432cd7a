import APIModel
import Foundation
import NIOCore

/// The current cluster state that the web console shows: the payload of a `snapshot` event.
struct ConsoleSnapshot: Sendable, Equatable, Encodable {
    /// The health summary at the top of the console page.
    var summary: String
    var cluster: ClusterStatus
    /// The status of the node that serves the console page.
    var status: NodeStatus
    var rates: ConsoleRates
    /// The most recent chart point.
    var point: ConsolePoint?

    init(cluster: ClusterStatus, status: NodeStatus, rates: ConsoleRates, point: ConsolePoint?) {
        summary = [cluster.summary, cluster.sites].compactMap(\.self).joined(separator: " ")
        self.cluster = cluster
        self.status = status
        self.rates = rates
        self.point = point
        // Blank out recent contact times and round-trip times: their jitter would make every snapshot differ.
        for index in self.cluster.members.indices {
            if let contact = self.cluster.members[index].lastContactMS, contact < 2_500 {
                self.cluster.members[index].lastContactMS = 0
            }
        }
        for index in self.status.links.indices { self.status.links[index].rttMS = nil }
    }
}

/// One point of the web console's charts, covering ten seconds.
struct ConsolePoint: Sendable, Equatable, Encodable {
    /// Unix time in seconds.
    var time: Int
    var commitsPerSecond: Double
    var commitMS: Double?
    /// The highest replication lag of any member.
    var lagSeconds: Double
    /// The combined throughput of all peer links.
    var bytesPerSecond: Double

    enum CodingKeys: String, CodingKey {
        case time
        case commitsPerSecond = "commits_per_s"
        case commitMS = "commit_ms"
        case lagSeconds = "lag_s"
        case bytesPerSecond = "bytes_per_s"
    }

    init(_ rates: ConsoleRates, at time: Date) {
        self.time = Int(time.timeIntervalSince1970)
        commitsPerSecond = rates.commitsPerSecond
        commitMS = rates.commitMS
        lagSeconds = rates.lagSeconds.values.max() ?? 0
        bytesPerSecond = rates.flows.reduce(0) { $0 + $1.bytesPerSecond }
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
