import Channels
import NIOCore

/// The source and destination of a client's TCP connection, as the client sees them.
struct TCPAddressPair: Hashable, Sendable {
    var source: IPAddress
    var sourcePort: UInt16
    var destination: IPAddress
    var destinationPort: UInt16
}

extension TCPAddressPair {
    /// The endpoints of an accepted connection; nil if it is not TCP.
    init?(accepted channel: any Channel) {
        guard let remote = channel.remoteAddress, let local = channel.localAddress,
            let source = IPAddress(remote), let destination = IPAddress(local)
        else { return nil }
        self.init(
            source: source, sourcePort: UInt16(truncatingIfNeeded: remote.port ?? 0), destination: destination,
            destinationPort: UInt16(truncatingIfNeeded: local.port ?? 0))
    }
}

/// A PROXY protocol header, version 1 (text) or 2 (binary), with which a load balancer passes on the client's address
/// (haproxy.org/download/3.0/doc/proxy-protocol.txt).
struct ProxyProtocolHeader: Equatable {
    /// Nil for a LOCAL or UNKNOWN header, in which case the socket's own addresses apply.
    var ends: TCPAddressPair?

    enum ParseResult: Equatable {
        /// The input does not start with a PROXY header. Nothing was consumed.
        case absent
        /// The input may start with a PROXY header, but more bytes are needed. Nothing was consumed.
        case incomplete
        /// A complete PROXY header was parsed and consumed.
        case header(ProxyProtocolHeader)
    }

    /// The protocol's size limit for a version 1 header, including CRLF.
    static let textBytesMax = 107
    /// The size limit for a version 2 header, including its TLV extensions.
    static let binaryBytesMax = 4_096

    static let signature: [UInt8] = [0x0D, 0x0A, 0x0D, 0x0A, 0x00, 0x0D, 0x0A, 0x51, 0x55, 0x49, 0x54, 0x0A]
    private static let word = Array("PROXY ".utf8)
    private static let fixedBytes = 16

    /// Consumes a PROXY header if `bytes` starts with one. No MySQL command or login starts with the same bytes.
    ///
    /// - Parameter isAllowed: Whether this peer may send a header. If not, a header is an error.
    static func read(from bytes: inout ByteBuffer, isAllowed: Bool) throws(ProxyProtocolError) -> ParseResult {
        for mark in [word, signature] where mark.starts(with: bytes.readableBytesView.prefix(mark.count)) {
            guard bytes.readableBytes >= mark.count else { return .incomplete }
            guard isAllowed else { throw ProxyProtocolError("the sender is not a trusted proxy") }
            return mark == word ? try readText(&bytes) : try readBinary(&bytes)
        }
        return .absent
    }

    // MARK: Version 1

    private static func readText(_ bytes: inout ByteBuffer) throws(ProxyProtocolError) -> ParseResult {
        let window = bytes.readableBytesView.prefix(textBytesMax)
        guard let end = window.firstIndex(of: UInt8(ascii: "\n")) else {
            if window.count == textBytesMax { throw ProxyProtocolError("no line ending within \(textBytesMax) bytes") }
            return .incomplete
        }
        guard window.prefix(upTo: end).last == UInt8(ascii: "\r") else { throw ProxyProtocolError("a bare line feed") }
        let line = String(decoding: window.prefix(upTo: end).dropLast(), as: UTF8.self)
        let header = try ProxyProtocolHeader(line: line)
        bytes.moveReaderIndex(forwardBy: end - window.startIndex + 1)
        return .header(header)
    }

    private init(line: String) throws(ProxyProtocolError) {
        let words = line.split(separator: " ", omittingEmptySubsequences: false).map(String.init)
        if words.count >= 2, words[1] == "UNKNOWN" {
            ends = nil
            return
        }
        guard words.count == 6, words[1] == "TCP4" || words[1] == "TCP6" else {
            throw ProxyProtocolError("a line that is not TCP4, TCP6 or UNKNOWN with two addresses and two ports")
        }
        let isIPv6 = words[1] == "TCP6"
        guard words[2].contains(":") == isIPv6, words[3].contains(":") == isIPv6,
            let source = IPAddress(words[2]), let destination = IPAddress(words[3])
        else { throw ProxyProtocolError("invalid \(words[1]) addresses") }
        guard let sourcePort = Self.port(words[4]), let destinationPort = Self.port(words[5]) else {
            throw ProxyProtocolError("a port that is not a number from 0 to 65535")
        }
        ends = TCPAddressPair(
            source: source, sourcePort: sourcePort, destination: destination, destinationPort: destinationPort)
    }

    private static func port(_ text: String) -> UInt16? {
        guard let port = UInt16(text), String(port) == text else { return nil }
        return port
    }

    // MARK: Version 2

    private static func readBinary(_ bytes: inout ByteBuffer) throws(ProxyProtocolError) -> ParseResult {
        let start = bytes.readerIndex + signature.count
        guard let (command, family, length) = bytes.getMultipleIntegers(at: start, as: (UInt8, UInt8, UInt16).self)
        else { return .incomplete }
        guard command >> 4 == 2 else { throw ProxyProtocolError("version \(command >> 4)") }
        guard fixedBytes + Int(length) <= binaryBytesMax else {
            throw ProxyProtocolError("\(fixedBytes + Int(length)) bytes, more than \(binaryBytesMax)")
        }
        guard var body = bytes.getSlice(at: bytes.readerIndex + fixedBytes, length: Int(length)) else {
            return .incomplete
        }
        let header: ProxyProtocolHeader
        switch command & 0x0F {
        case 0: header = ProxyProtocolHeader(ends: nil)
        case 1: header = ProxyProtocolHeader(ends: try readEndpoints(&body, family: family))
        default: throw ProxyProtocolError("command \(command & 0x0F)")
        }
        bytes.moveReaderIndex(forwardBy: fixedBytes + Int(length))
        return .header(header)
    }

    /// Reads the addresses and ports of a version 2 header, ignoring any TLV extensions.
    private static func readEndpoints(_ body: inout ByteBuffer, family: UInt8) throws(ProxyProtocolError)
        -> TCPAddressPair?
    {
        let addressBytes: Int
        switch family {
        case 0x11: addressBytes = 4
        case 0x21: addressBytes = 16
        case 0x00, 0x31: return nil
        default: throw ProxyProtocolError("address family and protocol \(family), which is not a stream protocol")
        }
        guard let source = body.readBytes(length: addressBytes), let destination = body.readBytes(length: addressBytes),
            let (sourcePort, destinationPort) = body.readMultipleIntegers(as: (UInt16, UInt16).self)
        else { throw ProxyProtocolError("truncated addresses") }
        return TCPAddressPair(
            source: IPAddress(bytes: source), sourcePort: sourcePort, destination: IPAddress(bytes: destination),
            destinationPort: destinationPort)
    }

    /// Writes a version 2 header without TLV extensions.
    func write(to buffer: inout ByteBuffer) {
        buffer.writeBytes(Self.signature)
        guard let ends else { return _ = buffer.writeMultipleIntegers(UInt8(0x20), UInt8(0), UInt16(0)) }
        let isIPv4 = ends.source.isIPv4 && ends.destination.isIPv4
        let source = isIPv4 ? ends.source.bytes : ends.source.ipv6Bytes
        let destination = isIPv4 ? ends.destination.bytes : ends.destination.ipv6Bytes
        buffer.writeMultipleIntegers(UInt8(0x21), UInt8(isIPv4 ? 0x11 : 0x21), UInt16(source.count * 2 + 4))
        buffer.writeBytes(source)
        buffer.writeBytes(destination)
        buffer.writeMultipleIntegers(ends.sourcePort, ends.destinationPort)
    }

    init(ends: TCPAddressPair?) { self.ends = ends }
}

struct ProxyProtocolError: Error, Equatable, CustomStringConvertible {
    var description: String
    init(_ description: String) { self.description = description }
}
