import APIModel
import Foundation
import Logging
import ReplicatedLog

/// Maintenance by hand: until it is over the agents report what they would put right, and leave it. Fencing and the quorum stay in
/// force. It holds for the whole cluster; the newest word counts, and members tell it each other in their reports.
package struct Pause: Codable, Equatable, Sendable {
    /// Milliseconds since 1970.
    package var saidAtMs: Int64 = 0
    /// Over when it lies in the past.
    var untilMs: Int64 = 0

    static var nowMs: Int64 { Int64(Date().timeIntervalSince1970 * 1_000) }
    package var isOn: Bool { untilMs > Self.nowMs }
    package var until: String { Date(timeIntervalSince1970: Double(untilMs) / 1_000).formatted(.iso8601) }
}

extension NodeContext {
    private static let pauseKey = "pause"

    func loadPause() {
        do {
            pause = try store.load(Pause.self, Self.pauseKey) ?? Pause()
        } catch { logger.warning("cannot read whether repairs are paused", metadata: ["error": "\(error)"]) }
    }

    /// - Parameter seconds: 0 ends a pause.
    package func setPause(seconds: Int) -> PauseResult {
        let now = Pause.nowMs
        take(Pause(saidAtMs: max(now, pause.saidAtMs + 1), untilMs: now + Int64(seconds) * 1_000))
        sendReport()
        return PauseResult(pausedUntil: pause.isOn ? pause.until : nil)
    }

    /// Keeps the newest word.
    package func take(_ new: Pause) {
        guard new.saidAtMs > pause.saidAtMs else { return }
        pause = new
        let text = pause.isOn ? "repairs are paused until \(pause.until)" : "repairs are no longer paused"
        logger.notice("\(text)")
        record("pause", text)
        history.later { [key = Self.pauseKey] in try $0.save(new, as: key) }
    }
}
