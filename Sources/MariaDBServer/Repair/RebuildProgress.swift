import APIModel
import ClusterCore
import Platform

/// The rebuild request that the leader sends to a member.
struct RebuildRequestMessage: Codable, Sendable, Equatable {
    /// The donor's `node.id`; nil leaves the choice to the agent.
    var from: String?
    var bytesPerSecondMax: Int?
    /// Why the rebuild is requested; nil if an administrator asked for it.
    var reason: String?
    /// Whether the node's log restarts at the leader's position, so that it need not fetch older entries.
    var replacesLog: Bool?
    /// Lets the member acknowledge the request, and recognise it when it is sent again.
    var id: UInt32?
}

/// The progress of a rebuild's copy, for the log and for `/status`.
struct RebuildProgress: Sendable {
    enum Phase: String, Sendable { case asking, copying, preparing }

    var phase = Phase.asking
    var donor: String
    var totalBytes: UInt64 = 0
    var copiedBytes: UInt64 = 0
    /// Why the last attempt failed.
    var failure: String?
    /// Recent byte counts, from which the transfer rate is computed.
    private var samples: [(at: ClusterCore.Instant, bytes: UInt64)] = []

    private static let sampleInterval = Duration.seconds(1)
    private static let rateWindow = Duration.seconds(20)

    init(donor: String) { self.donor = donor }

    mutating func begin(_ bytes: UInt64) {
        phase = .copying
        totalBytes = bytes
    }

    /// Records the bytes received so far. They often end below `totalBytes`, which is an estimate.
    mutating func copied(_ bytes: UInt64, at now: ClusterCore.Instant) {
        copiedBytes = bytes
        if samples.last.map({ now - $0.at >= Self.sampleInterval }) ?? true { samples.append((now, bytes)) }
        while samples.count > 2, now - samples[1].at >= Self.rateWindow { samples.removeFirst() }
    }

    private func bytesPerSecond(at now: ClusterCore.Instant) -> UInt64 {
        guard let first = samples.first, now - first.at >= Self.sampleInterval else { return 0 }
        let seconds = (now - first.at) / .seconds(1)
        return UInt64(Double(copiedBytes - first.bytes) / seconds)
    }

    func record(at now: ClusterCore.Instant) -> MemberRebuildStatus {
        let left = totalBytes > copiedBytes ? totalBytes - copiedBytes : 0
        let rate = bytesPerSecond(at: now)
        return MemberRebuildStatus(
            phase: failure == nil ? phase.rawValue : "failed", donor: donor, bytesCopied: copiedBytes,
            bytesTotal: totalBytes, bytesPerSecond: rate,
            secondsLeft: phase == .copying && rate > 0 ? Double(left) / Double(rate) : nil, failure: failure)
    }
}

extension MemberRebuildStatus {
    /// The progress as text, such as `copying from db2: 1200 of 5000 MB at 110 MB/s, about 35 s left`.
    package var description: String {
        switch phase {
        case "copying":
            let left = secondsLeft.map { ", about \(roughTime(seconds: $0)) left" } ?? ""
            return
                "copying from \(donor): \(bytesCopied >> 20) of \(bytesTotal >> 20) MB at \(bytesPerSecond >> 20) MB/s\(left)"
        case "preparing": return "preparing the copy from \(donor) (\(bytesCopied >> 20) MB)"
        case "failed": return "the last attempt failed: \(failure ?? "")"
        default: return "asking \(donor) for a copy"
        }
    }
}
