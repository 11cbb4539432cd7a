import APIModel
import Foundation
import NIOCore

/// All that the console shows of the present: the data of an event `snapshot`.
struct ConsoleSnapshot: Sendable, Equatable, Encodable {
    /// The first line of the page.
    var summary: String
    var cluster: ClusterStatus
    /// Of the node that serves the page.
    var status: NodeStatus
    var rates: ConsoleRates
    /// The newest one of the charts.
    var point: ConsolePoint?

    init(cluster: ClusterStatus, status: NodeStatus, rates: ConsoleRates, point: ConsolePoint?) {
        summary = [cluster.summary, cluster.sites].compactMap(\.self).joined(separator: " ")
        self.cluster = cluster
        self.status = status
        self.rates = rates
        self.point = point
        // These change all the time and say nothing new.
        for index in self.cluster.members.indices {
            if let contact = self.cluster.members[index].lastContactMS, contact < 2_500 {
                self.cluster.members[index].lastContactMS = 0
            }
        }
        for index in self.status.links.indices { self.status.links[index].rttMS = nil }
    }
}

/// What the charts show of ten seconds.
struct ConsolePoint: Sendable, Equatable, Encodable {
    /// Seconds since 1970.
    var time: Int
    var commitsPerSecond: Double
    var commitMS: Double?
    /// Of the member that is the furthest behind.
    var lagSeconds: Double
    /// On all links together.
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

/// One event of `text/event-stream`.
enum ServerSentEvent {
    static func encode(_ name: String, _ value: some Encodable) throws -> ByteBuffer {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        var buffer = ByteBuffer(string: "event: \(name)\ndata: ")
        // JSON without white space has no line ends.
        buffer.writeBytes(try encoder.encode(value))
        buffer.writeString("\n\n")
        return buffer
    }
}
