import Foundation
import NIOCore
import Platform

/// Passes the bytes of a channel to a blocking reader thread. Stops reading the channel while that thread is behind,
/// which applies backpressure to the sender.
package final class BlockingChannelReader: ChannelInboundHandler, BlockingByteReader, @unchecked Sendable {
    package typealias InboundIn = ByteBuffer

    private let condition = NSCondition()
    // Guarded by `condition`:
    private var buffer = ByteBuffer()
    private var isOver = false
    private var failure: String?
    private var heldChannel: (any Channel)?

    private static let holdAboveBytes = 4 << 20

    package init() {}

    package func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        var bytes = unwrapInboundIn(data)
        condition.lock()
        defer { condition.unlock() }
        buffer.writeBuffer(&bytes)
        if buffer.readableBytes > Self.holdAboveBytes, heldChannel == nil {
            heldChannel = context.channel
            Self.setReading(context.channel, false)
        }
        condition.signal()
    }

    package func errorCaught(context: ChannelHandlerContext, error: any Error) {
        end("\(error)")
        context.close(promise: nil)
    }

    package func channelInactive(context: ChannelHandlerContext) { end(nil) }

    private func end(_ reason: String?) {
        condition.lock()
        defer { condition.unlock() }
        isOver = true
        failure = failure ?? reason
        heldChannel = nil
        condition.signal()
    }

    private static func setReading(_ channel: any Channel, _ reads: Bool) {
        channel.setOption(.autoRead, value: reads).whenFailure { _ in
            // Setting the option fails only on a closed channel, which `channelInactive` reports.
        }
    }

    package func read(exactly count: Int) throws -> [UInt8] {
        condition.lock()
        defer { condition.unlock() }
        while buffer.readableBytes < count, !isOver {
            // A message may be longer than the buffer's limit, so keep reading the channel.
            resume()
            condition.wait()
        }
        if buffer.readableBytes < count, let failure {
            throw DataTransferError("the connection to the donor was lost: \(failure)")
        }
        let bytes = buffer.readBytes(length: min(count, buffer.readableBytes)) ?? []
        // Discarding moves all unread bytes, so it waits until more than those have been read.
        if buffer.readerIndex >= buffer.readableBytes { buffer.discardReadBytes() }
        if buffer.readableBytes < Self.holdAboveBytes / 2 { resume() }
        return bytes
    }

    private func resume() {
        guard let channel = heldChannel else { return }
        heldChannel = nil
        Self.setReading(channel, true)
    }
}
