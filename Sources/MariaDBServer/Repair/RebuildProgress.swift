import APIModel
import Foundation
import Platform

/// How an administrator or the leader wants a database replaced.
package struct RebuildOptions: Codable, Sendable, Equatable {
    /// The donor's `node.id`; nil leaves the choice to the agent.
    var from: String?
    var bytesPerSecondMax: Int?
    /// Nil: an administrator asked for it.
    package var reason: String?
    /// Whether the node need not fetch the old part of the log either.
    var replacesLog: Bool?
    /// Lets the member acknowledge the request, and recognise it when it is sent again.
    var id: UInt32?
}

/// How far a copy has come, for the log and for `/status`.
struct RebuildProgress: Sendable {
    enum Phase: String, Sendable { case asking, copying, preparing }

    var phase = Phase.asking
    var donor: String
    var totalBytes: UInt64 = 0
    var copiedBytes: UInt64 = 0
    /// Why the last attempt failed.
    var failure: String?
    /// What had arrived when, for the rate of the last twenty seconds.
    private var marks: [(at: ContinuousClock.Instant, bytes: UInt64)] = []

    init(donor: String) { self.donor = donor }

    mutating func begin(_ bytes: UInt64) {
        phase = .copying
        totalBytes = bytes
    }

    /// The total is an estimate, and often more than what arrives in the end.
    mutating func copied(_ bytes: UInt64, at now: ContinuousClock.Instant = .now) {
        copiedBytes = bytes
        if marks.last.map({ now - $0.at >= .seconds(1) }) ?? true { marks.append((now, bytes)) }
        while marks.count > 2, now - marks[1].at >= .seconds(20) { marks.removeFirst() }
    }

    private func bytesPerSecond(at now: ContinuousClock.Instant) -> UInt64 {
        guard let first = marks.first, now - first.at >= .seconds(1) else { return 0 }
        let seconds = (now - first.at) / .seconds(1)
        return UInt64(Double(copiedBytes - first.bytes) / seconds)
    }

    func record(at now: ContinuousClock.Instant = .now) -> MemberRebuildStatus {
        let left = totalBytes > copiedBytes ? totalBytes - copiedBytes : 0
        let rate = bytesPerSecond(at: now)
        return MemberRebuildStatus(
            phase: failure == nil ? phase.rawValue : "failed", donor: donor, bytesCopied: copiedBytes,
            bytesTotal: totalBytes, bytesPerSecond: rate,
            secondsLeft: phase == .copying && rate > 0 ? Double(left) / Double(rate) : nil, failure: failure)
    }
}

extension MemberRebuildStatus {
    /// `copying from db2: 1,200 of 5,000 MB at 110 MB/s, about 35 s left`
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
