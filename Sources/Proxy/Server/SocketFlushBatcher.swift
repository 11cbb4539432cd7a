import NIOCore

/// A connection whose flush can be deferred to the end of the event loop tick.
protocol DeferredFlushConnection: AnyObject {
    var hasPendingFlush: Bool { get set }
    func flush()
}

/// Flushes the connections of one event loop together, at the end of the loop's tick, after all pending reads.
///
/// A socket write wakes the process at the other end, which would preempt the loop in the middle of the tick. Confined
/// to its event loop.
final class SocketFlushBatcher {
    private let eventLoop: any EventLoop
    private var owners: [any DeferredFlushConnection] = []
    /// The previous tick's array, emptied and kept to avoid an allocation.
    private var spare: [any DeferredFlushConnection] = []

    init(on eventLoop: any EventLoop) { self.eventLoop = eventLoop }

    /// Schedules a flush for the end of the event loop tick, unless one is pending.
    func add(_ owner: some DeferredFlushConnection) {
        guard !owner.hasPendingFlush else { return }
        owner.hasPendingFlush = true
        owners.append(owner)
        guard owners.count == 1 else { return }
        let bound = NIOLoopBound(self, eventLoop: eventLoop)
        eventLoop.execute { bound.value.flush() }
    }

    private func flush() {
        // A flush can trigger reads and further writes. Those are flushed in the next tick.
        var round = owners
        owners = spare
        spare = []
        for owner in round {
            owner.hasPendingFlush = false
            owner.flush()
        }
        round.removeAll(keepingCapacity: true)
        spare = round
    }
}
