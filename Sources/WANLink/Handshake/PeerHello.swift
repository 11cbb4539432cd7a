import ClusterCore
import NIOCore

/// What a peer connection is used for. The raw values are part of the wire format.
public enum PeerConnectionPurpose: UInt8, Sendable, CaseIterable {
    /// Votes, heartbeats, acknowledgements: small frames that never wait behind bulk ones.
    case control = 1
    /// Carries log batches, with flow control.
    case bulk = 2
    /// One request and its answer, from a node that need not belong to the cluster yet.
    case request = 3
    /// A tunnel for a client's session with the accepting node's database.
    case tunnel = 4
    /// A tunnel for requesting and streaming a copy of the accepting node's database.
    case copy = 5
    /// A tunnel for requests forwarded to the accepting node's HTTP API.
    case api = 6
    /// A tunnel for a physical copy of a Galera site, from a host that need not belong to the cluster.
    case seed = 7
    /// Offers callbacks to a host that cannot dial the caller, and need not belong to the cluster.
    case invitation = 8

    /// Whether the connection carries a raw byte stream in both directions.
    var isTunnel: Bool { self == .tunnel || self == .copy || self == .api || self == .seed }
    /// Whether only a member of the cluster may open the connection.
    var requiresMembership: Bool { self != .request && self != .seed && self != .invitation }
}

/// Optional parts of the protocol; a connection uses those that both sides offer.
public struct PeerProtocolFeatures: OptionSet, Sendable, Hashable {
    public let rawValue: UInt64
    public init(rawValue: UInt64) { self.rawValue = rawValue }

    /// Bulk data uses numbered frames, parallel streams and credit-based flow control. Required of every peer.
    static let bulkSessions = PeerProtocolFeatures(rawValue: 1 << 0)
    /// Bulk frames may hold pieces of a zstd stream.
    static let zstd = PeerProtocolFeatures(rawValue: 1 << 1)

    /// Connections may be tunnels to the database.
    static let tunnels = PeerProtocolFeatures(rawValue: 1 << 2)

    /// Appends may hold groups of batches in place of single ones (decision 17).
    static let batchGroups = PeerProtocolFeatures(rawValue: 1 << 3)
    /// The dialling side of a control connection opens more connections on request (decision 61).
    static let callbacks: PeerProtocolFeatures = PeerProtocolFeatures(rawValue: 1 << 4)

    static let supported: PeerProtocolFeatures = [.bulkSessions, .zstd, .tunnels, .batchGroups, .callbacks]
}

/// Identifies a bulk connection as one of the parallel streams of a session.
struct BulkStreamID: Sendable, Equatable {
    /// The session id, chosen randomly by the sender after each disconnect.
    var session: UInt64
    /// The stream's zero-based index in its session.
    var index: UInt8
    /// How many streams the session has.
    var count: UInt8

    static let countMax = 16
}

/// The first frame on every connection, from the side that dialled.
///
/// Layout, integers in network order: protocol min u16, protocol max u16, features u64, purpose u8, from u16 (0 = has
/// no number yet), to u16 (0 = whoever answers), cluster id and node id each as length u16 and UTF-8; for bulk the session
/// u64, the stream's index u8 and their number u8; for an invitation the sender's address, as length u16 and UTF-8.
/// Bytes after that are from a later release and are skipped.
public struct PeerHello: Sendable, Equatable {
    /// The protocol versions that the sender speaks.
    public var protocols: ClosedRange<UInt16> = PeerHello.supportedProtocols
    public var features: PeerProtocolFeatures = .supported
    public var purpose: PeerConnectionPurpose
    /// The sender's cluster id; empty if it has not joined a cluster yet.
    public var clusterID: String
    public var number: NodeNumber?
    /// The sender's configured `node.id`.
    public var id: String
    /// The member that the sender intended to reach.
    public var to: NodeNumber?
    /// The session and stream of a bulk connection; nil for other purposes.
    var stream: BulkStreamID?
    /// The sender's own address in an invitation; nil for other purposes.
    var advertisedAddress: String?
    /// Where the connection comes from, `host:port`. Filled in by the receiver, not on the wire.
    public var remoteAddress = ""
    /// The sender's TLS certificate. Filled in by the receiver, not on the wire.
    public var certificate: CertificateDetails?

    static let supportedProtocols: ClosedRange<UInt16> = 1...1
    static let byteCountMax = 16 << 10

    func write(to buffer: inout ByteBuffer) {
        buffer.writeMultipleIntegers(
            protocols.lowerBound, protocols.upperBound, features.rawValue, purpose.rawValue, number?.rawValue ?? 0,
            to?.rawValue ?? 0)
        buffer.writeShortString(clusterID)
        buffer.writeShortString(id)
        if let stream { buffer.writeMultipleIntegers(stream.session, stream.index, stream.count) }
        if let advertisedAddress { buffer.writeShortString(advertisedAddress) }
    }

}

extension BulkStreamID {
    /// Reads the stream fields of a hello; nil if the sender's release predates bulk sessions.
    fileprivate init?(from buffer: inout ByteBuffer) throws(PeerHandshakeError) {
        guard let (session, index, count) = buffer.readMultipleIntegers(as: (UInt64, UInt8, UInt8).self) else {
            return nil
        }
        guard index < count, count <= BulkStreamID.countMax else {
            throw .malformed("hello: stream \(index) of \(count)")
        }
        self.init(session: session, index: index, count: count)
    }
}

extension NodeNumber {
    fileprivate static func onWire(_ value: UInt16) throws(PeerHandshakeError) -> NodeNumber? {
        guard value != 0 else { return nil }
        guard let number = NodeNumber(rawValue: value) else { throw .malformed("hello: node number \(value)") }
        return number
    }
}

extension PeerHello {
    init(from buffer: inout ByteBuffer) throws(PeerHandshakeError) {
        guard
            let (low, high, features, purpose, from, to) = buffer.readMultipleIntegers(
                as: (UInt16, UInt16, UInt64, UInt8, UInt16, UInt16).self), low <= high,
            let clusterID = buffer.readShortString(), let id = buffer.readShortString()
        else { throw .malformed("hello") }
        guard let purpose = PeerConnectionPurpose(rawValue: purpose) else { throw .unknownPurpose(purpose) }
        self.protocols = low...high
        self.features = PeerProtocolFeatures(rawValue: features)
        self.purpose = purpose
        self.number = try NodeNumber.onWire(from)
        self.to = try NodeNumber.onWire(to)
        self.clusterID = clusterID
        self.id = id
        if self.purpose == .bulk { stream = try BulkStreamID(from: &buffer) }
        if self.purpose == .invitation {
            guard let address = buffer.readShortString() else { throw .malformed("invitation") }
            advertisedAddress = address
        }
    }
}

/// The handshake reply that accepts a ``PeerHello``.
///
/// Layout, in network order: protocol u16, features u64, number u16 (0 = none yet), node id as length u16 and UTF-8.
/// Trailing bytes from later releases are ignored.
struct PeerHelloReply: Sendable, Equatable {
    /// The highest protocol version that both sides support.
    var protocolVersion: UInt16
    /// The optional features that both sides support.
    var features: PeerProtocolFeatures
    var number: NodeNumber?
    var id: String

    func write(to buffer: inout ByteBuffer) {
        buffer.writeMultipleIntegers(protocolVersion, features.rawValue, number?.rawValue ?? 0)
        buffer.writeShortString(id)
    }

}

extension PeerHelloReply {
    init(from buffer: inout ByteBuffer) throws(PeerHandshakeError) {
        guard let (version, features, number) = buffer.readMultipleIntegers(as: (UInt16, UInt64, UInt16).self),
            let id = buffer.readShortString(), PeerHello.supportedProtocols.contains(version)
        else { throw .malformed("welcome") }
        self.protocolVersion = version
        self.features = PeerProtocolFeatures(rawValue: features)
        self.number = NodeNumber(rawValue: number)
        self.id = id
    }
}

/// Why a handshake could not be finished.
enum PeerHandshakeError: Error, Equatable, CustomStringConvertible {
    case malformed(String)
    case unknownPurpose(UInt8)
    /// A frame type that is invalid in the connection's current state.
    case unexpected(PeerFrameType)
    case refused(String)

    var description: String {
        switch self {
        case .malformed(let what): "a malformed \(what)"
        case .unknownPurpose(let purpose): "connection purpose \(purpose) is unknown"
        case .unexpected(let type): "unexpected \(type) frame"
        case .refused(let reason): "refused: \(reason)"
        }
    }
}

extension ByteBuffer {
    /// Writes a length u16 and the text as UTF-8, cut at 4,096 bytes.
    mutating func writeShortString(_ text: String) {
        let bytes = text.utf8.prefix(4_096)
        writeInteger(UInt16(bytes.count))
        writeBytes(bytes)
    }

    /// Reads a string with a u16 length prefix; nil if it is truncated. Invalid UTF-8 is repaired.
    mutating func readShortString() -> String? {
        guard let count = readInteger(as: UInt16.self) else { return nil }
        return readString(length: Int(count))
    }
}
