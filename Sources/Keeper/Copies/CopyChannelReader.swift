import Foundation
import NIOCore

/// Hands what arrives on a channel to a thread that reads it at its own pace. While that is behind, the channel is not read, so the
/// sender waits.
final class CopyChannelReader: ChannelInboundHandler, ByteSource, @unchecked Sendable {
    typealias InboundIn = ByteBuffer

    private let condition = NSCondition()
    // Under the condition:
    private var buffer = ByteBuffer()
    private var isOver = false
    private var failure: String?
    private var heldChannel: (any Channel)?

    private static let holdAboveBytes = 4 << 20

    init() {}

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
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

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        end("\(error)")
        context.close(promise: nil)
    }

    func channelInactive(context: ChannelHandlerContext) { end(nil) }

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
            // Only a closed channel refuses, and its end is reported.
        }
    }

    func read(exactly count: Int) throws -> [UInt8] {
        condition.lock()
        defer { condition.unlock() }
        while buffer.readableBytes < count, !isOver {
            // A message may be longer than what is taken in at once.
            resume()
            condition.wait()
        }
        if buffer.readableBytes < count, let failure {
            throw CopyError("the connection to the donor was lost: \(failure)")
        }
        let bytes = buffer.readBytes(length: min(count, buffer.readableBytes)) ?? []
        buffer.discardReadBytes()
        if buffer.readableBytes < Self.holdAboveBytes / 2 { resume() }
        return bytes
    }

    private func resume() {
        guard let channel = heldChannel else { return }
        heldChannel = nil
        Self.setReading(channel, true)
    }
}
