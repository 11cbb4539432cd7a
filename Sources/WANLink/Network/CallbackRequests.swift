import Glibc
import NIOCore

/// The callbacks that this node has asked for, because it cannot dial those peers. (Decision 61)
///
/// All state is confined to the event loop.
final class CallbackRequests {
    private struct Request {
        /// The incoming connection on which the request was sent.
        let carrier: ObjectIdentifier
        let socket: EventLoopPromise<CInt>
        let timer: Scheduled<Void>
    }

    private let eventLoop: any EventLoop
    private var pending: [CallbackPreamble: Request] = [:]

    init(on eventLoop: any EventLoop) { self.eventLoop = eventLoop }

    /// Asks the node that dialled `carrier` to open another connection. The caller owns the resulting socket.
    func request(on carrier: PeerConnection?, timeout: TimeAmount) -> EventLoopFuture<CInt> {
        guard let carrier, carrier.isEstablished else { return eventLoop.makeFailedFuture(Self.disconnected) }
        let preamble: CallbackPreamble = .random()
        let socket: EventLoopPromise<CInt> = eventLoop.makePromise()
        let late: PeerNetworkError = PeerNetworkError(
            .timeout, "it did not call back within \(timeout.nanoseconds / 1_000_000) ms")
        let timer: Scheduled<Void> = eventLoop.assumeIsolated().scheduleTask(in: timeout) { [self] in
            take(preamble)?.fail(late)
        }
        pending[preamble] = Request(carrier: ObjectIdentifier(carrier), socket: socket, timer: timer)
        carrier.send(.callback, [ByteBuffer(bytes: preamble.token)])
        return socket.futureResult
    }

    /// Passes the socket of a callback to its requester, or closes it if nobody is waiting for it.
    func arrived(_ preamble: CallbackPreamble, socket: CInt) {
        if let requester = take(preamble) { requester.succeed(socket) } else { close(socket) }
    }

    /// Fails the requests that were sent on a connection that has closed.
    func carrierClosed(_ carrier: PeerConnection) {
        for (preamble, request) in pending where request.carrier == ObjectIdentifier(carrier) {
            take(preamble)?.fail(Self.disconnected)
        }
    }

    private func take(_ preamble: CallbackPreamble) -> EventLoopPromise<CInt>? {
        let request: Request? = pending.removeValue(forKey: preamble)
        request?.timer.cancel()
        return request?.socket
    }

    private static let disconnected: PeerNetworkError = PeerNetworkError(
        .cannotConnect, "it cannot be dialled, and has no connection to this node")
}
