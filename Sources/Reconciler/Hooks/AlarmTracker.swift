import APIModel
import ClusterCore

/// Turns the problems of each moment into alarms that begin and end. Passing problems, as of a failover, raise none.
struct AlarmTracker {
    private struct Key: Hashable {
        let member: String
        let code: ProblemCode

        init(_ alarm: HookEvent.Alarm) { (member, code) = (alarm.member, alarm.code) }
    }

    /// The alarms that have begun and not ended, oldest first.
    private(set) var active: [HookEvent.Alarm]
    /// Since when a problem without an alarm has been present, or an alarm's problem has been absent.
    private var changedAt: [Key: Instant] = [:]

    static let delay: Duration = .seconds(5)

    init(active: [HookEvent.Alarm] = []) { self.active = active }

    mutating func update(_ problems: [HookEvent.Alarm], now: Instant) -> (
        began: [HookEvent.Alarm], ended: [HookEvent.Alarm]
    ) {
        let changed: Set<Key> = Set(problems.map(Key.init)).symmetricDifference(active.map(Key.init))
        changedAt = Dictionary(uniqueKeysWithValues: changed.map { ($0, changedAt[$0] ?? now) })
        var due: Set<Key> = changed.filter { now.duration(since: changedAt[$0] ?? now) >= Self.delay }
        for key in due { changedAt[key] = nil }
        let ended: [HookEvent.Alarm] = active.filter { due.contains(Key($0)) }
        let began: [HookEvent.Alarm] = problems.filter { due.remove(Key($0)) != nil }
        active = active.filter { !ended.contains($0) } + began
        return (began, ended)
    }
}
