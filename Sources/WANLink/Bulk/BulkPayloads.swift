import NIOCore

/// Converts bulk payloads between their stored form, which is already compressed, and a form that the link can compress
/// well. Called on worker threads.
public protocol BulkPayloads: Sendable {
    /// Decompresses a payload before the link compresses it.
    ///
    /// - Parameter bytesMax: The size limit of the result. Data beyond it stays in its stored form.
    /// - Parameter groups: Whether the peer supports batch groups.
    /// - Returns: The payload in parts. With `groups`, each part of at least ``StreamCompressor/ownBlockBytesMin`` ends
    ///   a zstd block.
    func expand(_ parts: [ByteBuffer], bytesMax: Int, groups: Bool) throws -> [ByteBuffer]

    /// Converts a payload that the sender expanded into this node's stored form.
    func pack(_ payload: ByteBuffer) throws -> ByteBuffer
}

/// Passes bulk payloads through unchanged.
public struct OpaquePayloads: BulkPayloads {
    public init() {}
    public func expand(_ parts: [ByteBuffer], bytesMax: Int, groups: Bool) -> [ByteBuffer] { parts }
    public func pack(_ payload: ByteBuffer) -> ByteBuffer { payload }
}
