import ClusterCore
import ControlPlaneSupport
import MariaDBClient
import Platform

/// A connection from an agent to a model node, which fails as an `SQLRunner` does. It has one request in flight at a
/// time. That request may still execute after its caller has timed out, was cancelled or has reconnected.
@NodeLoop
final class ModelSQLSession {
    @NodeLoop private final class Request {
        /// Runs on the node. Returns false if it has to wait there.
        let execute: @NodeLoop (ModelServer) throws(SQLError) -> Bool
        var caller: CheckedContinuation<SQLError?, Never>?

        init(_ execute: @escaping @NodeLoop (ModelServer) throws(SQLError) -> Bool) { self.execute = execute }

        func finish(_ error: SQLError?) { caller.take()?.resume(returning: error) }
    }

    private let node: ModelGaleraNode
    private let agent: ProcessClock
    /// The request in flight, and then those that wait for it.
    private var queue: [Request] = []
    private var isClosed: Bool = false

    private static let latencyMax: Duration = .milliseconds(3)
    private static let blockedPollInterval: Duration = .milliseconds(50)

    init(to node: ModelGaleraNode, from agent: ProcessClock) { (self.node, self.agent) = (node, agent) }

    private var world: ModelWorld { node.cluster.world }

    /// Runs `body` on the node, as soon as the request has arrived there and `isReady` holds.
    func run<Value: Sendable>(
        deadline: Duration, when isReady: @escaping @NodeLoop () -> Bool = { true },
        _ body: @escaping @NodeLoop (ModelServer) throws(SQLError) -> Value
    ) async throws(SQLError) -> Value {
        guard !isClosed, !Task.isCancelled else { throw SQLError(kind: .closed, message: "the session is closed") }
        var result: Value?
        let request = Request { server throws(SQLError) in
            if isReady() { result = .some(try body(server)) }
            return result != nil
        }
        let timeout = agent.schedule(after: deadline) { self.abandon(request, as: .timeout, ifQueued: .busy) }
        defer { timeout.cancel() }
        let failure = await withTaskCancellationHandler {
            await withCheckedContinuation { caller in
                request.caller = caller
                queue.append(request)
                if queue.count == 1 { sendNext() }
            }
        } onCancel: {
            NodeLoop.enqueue { self.abandon(request, as: .cancelled, ifQueued: .closed) }
        }
        if let failure { throw failure }
        guard let result else { preconditionFailure("a request has finished without a result") }
        return result
    }

    func reconnect() {
        for request in queue.reversed() { abandon(request, as: .lost, ifQueued: .closed) }
        queue = []
    }

    func close() {
        isClosed = true
        reconnect()
    }

    private func abandon(_ request: Request, as kind: SQLError.Kind, ifQueued queuedKind: SQLError.Kind) {
        let isInFlight = queue.first === request
        if !isInFlight { queue.removeAll { $0 === request } }
        request.finish(SQLError(kind: isInFlight ? kind : queuedKind, message: "\(node.name) has not answered"))
    }

    private func sendNext() {
        guard let request = queue.first else { return }
        // Packets that are on their way when a connection is closed may or may not arrive.
        let survivesClose = world.happens(percent: 50)
        world.clock.schedule(after: world.duration(upTo: Self.latencyMax)) { [self] in
            deliver(request, to: node.server, survivesClose: survivesClose)
        }
    }

    private func deliver(_ request: Request, to server: ModelServer?, survivesClose: Bool) {
        guard survivesClose || queue.first === request else { return }
        var failure: SQLError?
        do {
            guard try execute(request, on: server) else {
                world.clock.schedule(after: Self.blockedPollInterval) {
                    self.deliver(request, to: server, survivesClose: survivesClose)
                }
                return
            }
        } catch { failure = error }
        agent.schedule(after: world.duration(upTo: Self.latencyMax)) { [self, failure] in
            guard queue.first === request else { return }
            queue.removeFirst().finish(failure)
            sendNext()
        }
    }

    private func execute(_ request: Request, on server: ModelServer?) throws(SQLError) -> Bool {
        if node.isCutOffFromAgent { return false }
        guard let server, server.acceptsConnections else {
            throw SQLError(kind: .connect, errno: 2002, message: "Can't connect to server on '\(node.name)' (111)")
        }
        guard server === node.server else { throw SQLError(kind: .lost, errno: 2013, message: "Lost connection") }
        guard node.isResponsive else { return false }
        return try request.execute(server)
    }
}
