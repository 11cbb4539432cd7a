/// A pure state machine that takes a database to the role that Raft's leadership requires: ``DatabaseRoleMachine`` for a
/// server, ``BridgeRoleMachine`` for a Galera site.
///
/// At most one action is in flight. A newer one supersedes it: the reconciler cancels the old action, and the machine
/// ignores its outcome.
public protocol RoleMachine: Sendable {
    associatedtype Event: RoleMachineInput
    associatedtype Action: Sendable, Hashable
    associatedtype NoticeKind: Sendable, Hashable
    typealias Effects = RoleMachineEffects<Action, NoticeKind>

    var leadership: LocalLeadershipState { get }
    mutating func begin() -> Effects
    mutating func handle(_ event: Event) -> Effects
}

public protocol RoleMachineInput: Sendable {
    associatedtype Outcome: Sendable

    static func leadership(_ view: LocalLeadershipState) -> Self
    static func finished(_ orderID: UInt64, _ outcome: Outcome) -> Self
    static var stop: Self { get }
}

/// The result of one transition of a ``RoleMachine``. The reconciler applies the effects in the order of declaration.
public struct RoleMachineEffects<Action: Sendable & Hashable, NoticeKind: Sendable & Hashable>: Sendable, Hashable {
    public typealias Action = Action
    public typealias Notice = RoleEventHistoryEntry<NoticeKind>

    /// Whether the nodes of a Galera site may take writes; nil if unchanged, and always for a single server.
    public var site: SiteWritePolicy?
    public var order: RoleActionRequest<Action>?
    public var notes: [Notice] = []
    /// Whether Raft may elect this node; nil if unchanged.
    public var mayLead: Bool?
    /// If set, this node gives up leadership, because its database cannot serve for this reason.
    public var resign: String?
    public var handOver: LeaderTransferRequest?

    public init() {}
}

/// An entry for the event history: what happened to the database, and why.
public struct RoleEventHistoryEntry<Kind: Sendable & Hashable>: Sendable, Hashable {
    public typealias Kind = Kind

    public var kind: Kind
    public var reason: String
}

/// How the agent sets `read_only` on the nodes of its Galera site, including nodes that return after an outage.
public enum SiteWritePolicy: String, Sendable, Hashable {
    /// The site's role is not known yet, so the agent leaves `read_only` as the administrator set it.
    case untouched
    /// The site takes writes, and nodes that return are made writable.
    case open
    /// The site takes writes, but its capture is down. Nodes that return keep their `read_only` setting until it
    /// resumes, because the site may have lost transactions.
    case asFound
    case closed
    /// The nodes of a standby site are writable for test clients, whose writes will be discarded. Events stay off.
    case drill

    public var takesWrites: Bool { self == .open || self == .asFound }
}

/// An action to perform on the database. It supersedes the action in flight.
public struct RoleActionRequest<Action: Sendable & Hashable>: Sendable, Hashable {
    /// Increases with every order, so that the outcome of a superseded order can be ignored.
    public var id: UInt64
    public var action: Action
}

/// A request to transfer leadership after the database is drained.
public struct LeaderTransferRequest: Sendable, Hashable {
    /// The next leader; nil selects the best successor.
    public var target: NodeNumber?
}

/// This node's Raft role, reduced to what decides the role of its database.
public enum LocalLeadershipState: Sendable, Hashable {
    /// No leader is known.
    case unknown(term: Term)
    /// Another node leads. `settled` means that an entry of this term is committed here, so the local log has
    /// everything that earlier terms committed.
    case follower(term: Term, settled: Bool)
    /// This node leads, and `noOp` is the first entry of its term. `settled` means that the no-op is committed and the
    /// database may be promoted.
    case leader(term: Term, noOp: LSN, settled: Bool)

    public var term: Term {
        switch self {
        case .unknown(let term), .follower(let term, _), .leader(let term, _, _): term
        }
    }
    public var isLeader: Bool { if case .leader = self { true } else { false } }
    func isLeader(in term: Term) -> Bool { isLeader && self.term == term }
    var isSettled: Bool {
        switch self {
        case .unknown: false
        case .follower(_, let settled), .leader(_, _, let settled): settled
        }
    }
}

extension Raft {
    /// - Parameter isStopping: The agent is shutting down, so its database must not be promoted.
    public func leadershipView(isStopping: Bool = false) -> LocalLeadershipState {
        if role == .leader, let noOp = termStart {
            let mayServe = noOpCommitted && !isCaretaker && transferTarget == nil && !isStopping
            return .leader(term: term, noOp: noOp, settled: mayServe)
        }
        return leader == nil ? .unknown(term: term) : .follower(term: term, settled: isSettled)
    }
}

/// The state of a member's database or Galera site, as reported to other members and in `/status`.
public enum DatabaseServingState: String, Codable, Sendable, CaseIterable, CustomStringConvertible {
    case primary, replica, promoting, draining, recovering, starting, fencing, down, diverged, provisioning
    case rebuilding, stalled, repairing, faulted
    /// The member is a witness, which has no database.
    case absent = "none"

    /// Decodes an unknown state from a newer release as `recovering`, which serves no clients.
    public init(from decoder: any Decoder) throws { self = Self(rawValue: try String(from: decoder)) ?? .recovering }

    public var description: String { rawValue }
}
