/// The read-only part of ``Raft`` on which leadership and lease policies are based.
public protocol ReadOnlyRaftState {
    var node: NodeNumber { get }
    var term: Term { get }
    var leadingTerm: Term? { get }
    var noOpCommitted: Bool { get }
    var last: LSN { get }
    var membership: Membership { get }
    var membershipRecords: [MembershipRecord] { get }
    var peers: [PeerProgress] { get }
    var quorumContact: Instant? { get }
}

extension Raft: ReadOnlyRaftState {}
