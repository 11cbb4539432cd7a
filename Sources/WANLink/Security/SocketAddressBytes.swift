import Glibc
import NIOCore

/// Converts IP addresses to and from the 4 or 16 bytes used in certificates.
enum SocketAddressBytes {
    /// The bytes of an IPv4 or IPv6 address; nil if `text` is neither.
    static func parse(_ text: String) -> [UInt8]? {
        var four: UInt32 = 0
        if inet_pton(AF_INET, text, &four) == 1 { return withUnsafeBytes(of: four) { Array($0) } }
        var sixteen: (UInt64, UInt64) = (0, 0)
        if inet_pton(AF_INET6, text, &sixteen) == 1 { return withUnsafeBytes(of: sixteen) { Array($0) } }
        return nil
    }

    static func text(_ bytes: [UInt8]) -> String? {
        do { return try SocketAddress(packedIPAddress: ByteBuffer(bytes: bytes), port: 0).ipAddress } catch {
            return nil
        }
    }
}
