import Synchronization

/// Caches the row layouts of recent TABLE_MAP events by table id. Table ids are local to a server, so an entry may be
/// stale or another server's, and is only a hint.
public final class RecentLayouts: Sendable {
    private static let tablesMax = 256
    private let layouts = Mutex<[UInt64: RowLayout]>([:])

    public init() {}

    func note(_ id: UInt64, _ layout: RowLayout?) {
        layouts.withLock { layouts in
            if layouts.count >= Self.tablesMax, layouts[id] == nil { layouts.removeAll() }
            layouts[id] = layout
        }
    }

    func layout(_ id: UInt64) -> RowLayout? { layouts.withLock { $0[id] } }
}
