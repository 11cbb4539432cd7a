import NIOCore

/// Limits incoming connections that are not yet authenticated as members.
///
/// At the limit it evicts the oldest connection of the host that has the most, so that a flood displaces itself and
/// members can still reconnect.
struct ConnectionLimiter {
    enum Verdict: Equatable {
        case admit(evicting: ObjectIdentifier?)
        /// The host exceeds its connection rate. Handshakes use CPU on the event loop that also handles commits.
        case refuse
    }

    let connectionsMax: Int
    let perHostAndSecondMax: Int
    /// The unauthenticated connections, oldest first.
    private var waiting: [(id: ObjectIdentifier, host: String)] = []
    private var arrivals: [String: Int] = [:]
    private var second = NIODeadline.uptimeNanoseconds(0)

    init(connectionsMax: Int = 128, perHostAndSecondMax: Int = 200) {
        self.connectionsMax = connectionsMax
        self.perHostAndSecondMax = perHostAndSecondMax
    }

    var count: Int { waiting.count }

    mutating func arrive(_ id: ObjectIdentifier, from host: String, now: NIODeadline = .now()) -> Verdict {
        if now - second >= .seconds(1) || arrivals.count > 4_096 {
            second = now
            arrivals.removeAll(keepingCapacity: true)
        }
        arrivals[host, default: 0] += 1
        guard arrivals[host, default: 0] <= perHostAndSecondMax else { return .refuse }
        var evicted: ObjectIdentifier?
        if waiting.count >= connectionsMax, let index = victim() { evicted = waiting.remove(at: index).id }
        waiting.append((id, host))
        return .admit(evicting: evicted)
    }

    /// Stops counting a connection that has authenticated as a member or has closed.
    mutating func leave(_ id: ObjectIdentifier) { waiting.removeAll { $0.id == id } }

    private func victim() -> Int? {
        var counts: [String: Int] = [:]
        for one in waiting { counts[one.host, default: 0] += 1 }
        let most = counts.values.max()
        return waiting.firstIndex { counts[$0.host] == most }
    }
}
