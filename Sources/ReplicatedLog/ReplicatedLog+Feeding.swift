import ClusterCore

/// Sending a peer what it lacks. The caller asks whenever its link has room.
extension ReplicatedLog {
    /// What a peer should get next.
    public enum Append {
        case send(AppendRequest, [Batch])
        /// The batches are no longer in memory: read them (``Log/read(from:bytesMax:)``), which blocks, and ask
        /// ``isWanted(_:by:)`` before sending those that the request carries.
        case read(AppendRequest)
    }

    /// Nil when the peer needs nothing, or has to answer first. Say what you sent with ``sent(_:_:to:)``, then ask again.
    public func nextAppend(to peer: NodeNumber, bytesMax: Int) -> Append? {
        guard failure == nil, isVoteDurable, let request = raft.nextAppend(to: peer) else { return nil }
        guard request.mayCarryEntries else { return .send(request, []) }
        return entries.cached(from: request.prev.lsn.next, bytesMax: bytesMax).map {
            .send(request, request.carried(of: $0))
        }
            ?? .read(request)
    }

    /// Whether the peer still needs what was asked for with `request`. Meanwhile it may have been set back, or the term may
    /// have ended.
    public func isWanted(_ request: AppendRequest, by peer: NodeNumber) -> Bool {
        guard failure == nil, isVoteDurable, let now = raft.nextAppend(to: peer) else { return false }
        return now.prev == request.prev && now.term == request.term && now.mayCarryEntries
    }

    /// - Returns: whether it counts. If not, there is no point in going on now.
    @discardableResult
    public func sent(_ request: AppendRequest, _ batches: [Batch], to peer: NodeNumber) -> Bool {
        raft.sent(request, to: peer, through: batches.last?.last ?? request.prev.lsn)
    }
}

extension AppendRequest {
    /// - Parameter batches: those that follow ``prev``.
    public func carried(of batches: [Batch]) -> [Batch] {
        passesOnThrough == nil ? batches : batches.filter { mayCarry($0.last) }
    }
}
