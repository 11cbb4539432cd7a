import ClusterCore

/// Replication to peers is pulled: the caller asks for the next append whenever a peer's link has capacity.
extension ReplicatedLog {
    /// The next AppendEntries for a peer.
    public enum Append {
        case send(AppendRequest, [Batch])
        /// The batches are not cached. Read them with the blocking ``Log/read(from:bytesMax:)``, and check
        /// ``isWanted(_:by:)`` before sending.
        case read(AppendRequest)
    }

    /// The next append for `peer`; nil if it is up to date or a reply is outstanding. Call ``sent(_:_:to:)`` after
    /// sending, then ask again.
    public func nextAppend(to peer: NodeNumber, bytesMax: Int) -> Append? {
        guard failure == nil, isVoteDurable, let request = raft.nextAppend(to: peer) else { return nil }
        guard request.mayCarryEntries else { return .send(request, []) }
        return entries.cached(from: request.prev.lsn.next, bytesMax: bytesMax).map {
            .send(request, request.carried(of: $0))
        }
            ?? .read(request)
    }

    /// Whether `request` is still the next append for `peer`. Its next index or the term may have changed during a disk
    /// read.
    public func isWanted(_ request: AppendRequest, by peer: NodeNumber) -> Bool {
        guard failure == nil, isVoteDurable, let now = raft.nextAppend(to: peer) else { return false }
        return now.prev == request.prev && now.term == request.term && now.mayCarryEntries
    }

    /// Records that an append was sent. Returns false if the request was stale; the caller should then stop sending.
    @discardableResult
    public func sent(_ request: AppendRequest, _ batches: [Batch], to peer: NodeNumber) -> Bool {
        raft.sent(request, to: peer, through: batches.last?.last ?? request.prev.lsn)
    }
}

extension AppendRequest {
    /// The subset of `batches`, which follow ``prev``, that this append may include.
    public func carried(of batches: [Batch]) -> [Batch] {
        passesOnThrough == nil ? batches : batches.filter { mayCarry($0.last) }
    }
}
