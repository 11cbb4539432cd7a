import ClusterCore
import Logging
import NodeRuntime

/// What the agent must still know of its database after a restart.
@NodeLoop
package final class DatabaseRecords {
    private let store: StateStore
    private let history: History
    private let logger: Logger
    private var applied = AppliedPosition()
    /// Without it, what somebody told the replica channel to skip would be forgotten.
    package private(set) var channelMark: ChannelMark?
    /// Those that somebody switched off. Nil when no leader has ever said it: then no event is switched on without somebody knowing.
    package private(set) var disabledEvents: [String]?
    /// Tables that ``LogReplay`` is filling, or was when something ended it.
    var halfFilledTables: [TableName] = [] {
        didSet { save(halfFilledTables.isEmpty ? nil : halfFilledTables, as: Self.halfFilledKey) }
    }

    private nonisolated static let markKey = "channel_mark"
    private nonisolated static let eventsKey = "disabled_events"
    private static let halfFilledKey = "half_filled_tables"

    init(_ store: StateStore, _ history: History, logger: Logger) {
        self.store = store
        self.history = history
        self.logger = logger
        applied = read("cannot read how far the database had come") { try store.loadApplied() } ?? AppliedPosition()
        channelMark = read(
            "this follower may have missed writes while its agent was down: run `wolfscale verify` to compare its rows"
        ) {
            try store.load(ChannelMark.self, Self.markKey)
        }
        disabledEvents = read("cannot read which events are switched off") {
            try store.load([String].self, Self.eventsKey)
        }
        halfFilledTables =
            read("cannot read which tables were being filled") { try store.load([TableName].self, Self.halfFilledKey) }
            ?? []
    }

    /// What the database held some time ago, and can't have lost since by a crash.
    var proven: GTIDPosition { applied.position }

    /// Losing the last of it does no harm.
    package func note(applied lsn: LSN, proven: GTIDPosition, mark: ChannelMark?) {
        let now = AppliedPosition(lsn: lsn, position: proven.isEmpty ? applied.position : proven)
        guard now != applied || mark != channelMark else { return }
        (applied, channelMark) = (now, mark)
        history.later { store in
            try store.save(now)
            try store.save(mark, as: Self.markKey, durably: false)
        }
    }

    /// It is empty, or holds a copy: what was proven of the one before means nothing.
    ///
    /// - Parameter position: what a copy holds at least.
    func replaced(holding position: GTIDPosition) {
        history.flush()
        applied = AppliedPosition(position: position)
        do { try store.save(applied) } catch { history.warnOfDisk(error) }
        halfFilledTables = []
    }

    /// The leader's word; this node may lead next.
    package func remember(disabledEvents events: [String]) {
        if events != disabledEvents, save(events, as: Self.eventsKey) { disabledEvents = events }
    }

    /// For a new cluster whose data is older than it: its first leader enables all other events.
    package nonisolated static func begin(in store: StateStore, disabledEvents: [String]) throws {
        try store.save(disabledEvents, as: eventsKey)
    }

    @discardableResult
    private func save(_ value: (some Encodable)?, as key: String) -> Bool {
        do { try store.save(value, as: key) } catch {
            history.warnOfDisk(error)
            return false
        }
        return true
    }

    private func read<Value>(_ warning: Logger.Message, _ load: () throws -> Value?) -> Value? {
        do { return try load() } catch {
            logger.warning(warning, metadata: ["error": "\(error)"])
            return nil
        }
    }
}
