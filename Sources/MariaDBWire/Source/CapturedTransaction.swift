import ClusterCore
import NIOCore

/// A transaction as the server wrote it to its binlog, or a piece of one.
public struct CapturedTransaction: Sendable, Equatable {
    public typealias Part = CapturedPart

    public let gtid: GTID
    public let part: Part
    /// The binlog file's name, without its folder.
    public let file: String
    /// The end offset in `file` of the last event that this fragment completes. Unlike `log_pos`, it is not truncated
    /// to 32 bits.
    public let endOffset: UInt64
    /// The server holds this commit until ``BinlogSource/acknowledge(file:offset:)``. Only on `whole`, `last` and `incident`.
    public let ackWanted: Bool
    /// The events as the server sent them, headers and checksums included, verified. Pieces may be cut inside an event;
    /// all pieces together are the exact bytes. The first event is the GTID event; events that are not the
    /// transaction's (ROTATE, FORMAT_DESCRIPTION, GTID_LIST, checkpoints, heartbeats) are not among them.
    public let events: ByteBuffer
    /// When the read that completed this part happened.
    public let receivedAt: NIODeadline

    /// Whether this is a DDL statement, or the first part of one.
    public var isDDL: Bool { (part == .whole || part == .first) && GTIDEvent(events)?.flags.contains(.ddl) == true }
}
