import NIOCore

/// Limits the tunnels' share of the event loop to a byte budget per time slice. Readers over the budget wait in FIFO
/// order for a later slice. Has no I/O and no clock.
struct TunnelPacing<ID: Hashable> {
    let sliceBytesMax: Int
    /// The budget assumed for each paused reader when deciding how many to resume.
    let readBytesMax: Int
    private(set) var leftBytes: Int
    private var queue: CircularBuffer<ID> = []
    private var isWaiting: Set<ID> = []

    init(sliceBytesMax: Int, readBytesMax: Int) {
        self.sliceBytesMax = sliceBytesMax
        self.readBytesMax = readBytesMax
        leftBytes = sliceBytesMax
    }

    var isIdle: Bool { leftBytes == sliceBytesMax && queue.isEmpty }

    /// Charges a read to the current time slice.
    ///
    /// - Returns: Whether the reader may continue. If not, a later ``nextSlice()`` returns its id.
    mutating func mayGoOn(_ id: ID, after bytes: Int) -> Bool {
        leftBytes -= bytes
        guard leftBytes <= 0 else { return true }
        if isWaiting.insert(id).inserted { queue.append(id) }
        return false
    }

    mutating func forget(_ id: ID) {
        if isWaiting.remove(id) != nil { queue.removeAll { $0 == id } }
    }

    /// Starts a new time slice and returns the paused readers that its budget can resume.
    mutating func nextSlice() -> [ID] {
        // Bytes read over the previous slice's budget are charged to this one.
        leftBytes = min(sliceBytesMax, leftBytes + sliceBytesMax)
        let room = max(0, leftBytes) / readBytesMax
        let released = Array(queue.prefix(room))
        queue.removeFirst(released.count)
        isWaiting.subtract(released)
        return released
    }
}

/// Limits the rate at which tunnels to each member are opened.
struct TunnelRateLimit {
    private var fullAt: [UInt16: NIODeadline] = [:]
    private static let interval = TimeAmount.nanoseconds(1_000_000_000 / TunnelLimits.opensPerSecond)

    /// Reserves a slot for opening a tunnel and returns the delay until then; nil if that exceeds the timeout.
    mutating func take(_ member: UInt16, now: NIODeadline) -> TimeAmount? {
        let earliest = now - Self.interval * Int(TunnelLimits.opensAtOnce)
        let next = max(fullAt[member] ?? earliest, earliest)
        let wait = max(.zero, next - now)
        guard wait <= TunnelLimits.turnTimeout else { return nil }
        fullAt[member] = next + Self.interval
        return wait
    }
}
