/// Collects the effects of a ``RoleMachine``'s current transition, and tracks the action in flight.
struct RoleEffectsBuffer<Action: Sendable & Hashable, NoticeKind: Sendable & Hashable>: Sendable, Hashable {
    var effects = RoleMachineEffects<Action, NoticeKind>()
    fileprivate var inFlight: Action?
    fileprivate(set) var lastOrderID: UInt64 = 0
    private var mayLead = false

    /// Marks an order as finished and returns its action; nil if the order was superseded.
    mutating func finish(_ orderID: UInt64) -> Action? { orderID == lastOrderID ? inFlight.take() : nil }

    mutating func setMayLead(_ isEligible: Bool) {
        if isEligible != mayLead { effects.mayLead = isEligible }
        mayLead = isEligible
    }

    mutating func flush() -> RoleMachineEffects<Action, NoticeKind> { exchange(&effects, with: RoleMachineEffects()) }
}

/// The operations from which ``DatabaseRoleMachine`` and ``BridgeRoleMachine`` build their transitions.
protocol EffectBufferingRoleMachine: RoleMachine {
    associatedtype State

    var state: State { get set }
    var output: RoleEffectsBuffer<Action, NoticeKind> { get set }
}

extension EffectBufferingRoleMachine {
    var isIdle: Bool { output.inFlight == nil }

    mutating func order(_ action: Action) {
        output.lastOrderID += 1
        output.inFlight = action
        output.effects.order = RoleActionRequest(id: output.lastOrderID, action: action)
    }

    /// Changes the state, and orders `action` if there is one. The outcome of any earlier action will be ignored.
    mutating func enter(_ state: State, _ action: Action? = nil) {
        self.state = state
        output.inFlight = nil
        if let action { order(action) }
    }

    mutating func note(_ kind: NoticeKind, _ reason: String) {
        output.effects.notes.append(RoleEventHistoryEntry(kind: kind, reason: reason))
    }

    mutating func resignIfLeader(_ reason: String) { if leadership.isLeader { output.effects.resign = reason } }
    mutating func handOver(to target: NodeNumber?) { output.effects.handOver = LeaderTransferRequest(target: target) }
}

extension [GTID] {
    /// The first few GTIDs, for a message.
    var abbreviated: String { prefix(5).map(\.description).joined(separator: ", ") + (count > 5 ? ", …" : "") }
}
