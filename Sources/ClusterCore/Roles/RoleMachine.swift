/// A pure state machine that takes a database to the role that Raft's leadership requires: ``DatabaseRole`` for a
/// server, ``Bridge`` for a Galera site.
public protocol RoleMachine: Sendable {
    associatedtype Event: RoleEvent
    associatedtype Effects: RoleEffects

    var leadership: LeadershipView { get }
    mutating func begin() -> Effects
    mutating func handle(_ event: Event) -> Effects
}

/// The events that every ``RoleMachine`` accepts.
public protocol RoleEvent: Sendable {
    associatedtype Outcome: Sendable

    static func leadership(_ view: LeadershipView) -> Self
    static func finished(_ orderID: UInt64, _ outcome: Outcome) -> Self
    static var stop: Self { get }
}

/// The effects that every ``RoleMachine`` can return. The reconciler applies them in the order of their declaration.
public protocol RoleEffects: Sendable {
    associatedtype Action: Sendable, Hashable
    associatedtype Notice: Sendable

    var order: RoleOrder<Action>? { get }
    var notes: [Notice] { get }
    var mayLead: Bool? { get }
    var resign: String? { get }
    var handOver: HandOver? { get }
}

/// An action to perform on the database. It supersedes the action in flight.
public struct RoleOrder<Action: Sendable & Hashable>: Sendable, Hashable {
    /// Increases with every order, so that the outcome of a superseded order can be ignored.
    public var id: UInt64
    public var action: Action
}

/// A request to transfer leadership after the database is drained.
public struct HandOver: Sendable, Hashable {
    /// The next leader; nil selects the best successor.
    public var target: NodeNumber?
}

/// What Raft says of this node, as far as the database is concerned.
public enum LeadershipView: Sendable, Hashable {
    /// No leader is known.
    case unknown(term: Term)
    /// Another node leads. `settled`: an entry of this term is committed here, so the log holds all that earlier terms committed.
    case follower(term: Term, settled: Bool)
    /// This node leads; `noOp` is this term's first entry, and `settled` says that it is committed.
    case leader(term: Term, noOp: LSN, settled: Bool)

    public var term: Term {
        switch self {
        case .unknown(let term), .follower(let term, _), .leader(let term, _, _): term
        }
    }
    public var isLeader: Bool { if case .leader = self { true } else { false } }
    func isOwn(in term: Term) -> Bool { isLeader && self.term == term }
    var isSettled: Bool {
        switch self {
        case .unknown: false
        case .follower(_, let settled), .leader(_, _, let settled): settled
        }
    }
}

extension Raft {
    /// - Parameter isStopping: The agent is shutting down, so its database must not be promoted.
    public func leadershipView(isStopping: Bool = false) -> LeadershipView {
        if role == .leader, let noOp = termStart {
            let mayServe = noOpCommitted && !isCaretaker && transferTarget == nil && !isStopping
            return .leader(term: term, noOp: noOp, settled: mayServe)
        }
        return leader == nil ? .unknown(term: term) : .follower(term: term, settled: isSettled)
    }
}
