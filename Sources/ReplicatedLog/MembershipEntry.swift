import ClusterCore
import Foundation
import NIOCore

extension Entry {
    public init(membership: Membership) throws(WALError) {
        do { self = .membership(ByteBuffer(bytes: try JSONEncoder().encode(membership))) } catch {
            throw .invalidEntries("a membership that cannot be written: \(error)")
        }
    }
}

extension Batch {
    /// Decodes the membership in this batch; nil for other kinds of batch.
    func membership() throws(WALError) -> Membership? {
        guard kind == .membership, let entry = try entries().first else { return nil }
        do { return try JSONDecoder().decode(Membership.self, from: Data(entry.body.readableBytesView)) } catch {
            throw .invalidBatch(.payload("a membership that cannot be read: \(error)"))
        }
    }

    /// The summary of this batch that Raft works with, without the payload.
    func descriptor() throws(WALError) -> BatchDescriptor {
        BatchDescriptor(
            first: first, count: count, term: term, bytes: bytes.readableBytes, membership: try membership())
    }
}
