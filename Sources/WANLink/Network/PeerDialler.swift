import ClusterCore
import Logging
import NIOCore

/// Maintains one outgoing control or bulk connection to a peer, reconnecting with backoff until stopped.
///
/// All state is confined to the event loop.
final class PeerDialler: PeerConnectionDelegate {
    private enum State {
        case stopped
        case connecting(PeerConnection)
        case up(PeerConnection)
        case waiting(Scheduled<Void>)
    }

    let purpose: PeerConnectionPurpose
    private let peer: NodeNumber
    private let address: PeerAddress
    private let limits: PeerConnection.Limits
    private let eventLoop: any EventLoop
    private let logger: Logger
    private weak var owner: PeerLink?
    private var state = State.stopped
    private var backoff = ReconnectBackoff()
    private var generator = SystemRandomNumberGenerator()
    private var logFilter = LogMessageRateLimiter()
    private(set) var lastFailure: (reason: String, cause: LinkFailureCause)?

    init(
        _ purpose: PeerConnectionPurpose, to peer: NodeNumber, at address: PeerAddress, limits: PeerConnection.Limits,
        on eventLoop: any EventLoop, logger: Logger, owner: PeerLink
    ) {
        self.purpose = purpose
        self.peer = peer
        self.address = address
        self.limits = limits
        self.eventLoop = eventLoop
        self.logger = logger
        self.owner = owner
    }

    /// The current connection, if its handshake has completed.
    var connection: PeerConnection? {
        switch state {
        case .up(let connection): connection
        case .stopped, .connecting, .waiting: nil
        }
    }

    /// Dials immediately, skipping any backoff, unless already connected or connecting.
    func dial() {
        switch state {
        case .connecting, .up: return
        case .waiting(let timer): timer.cancel()
        case .stopped: break
        }
        guard let hello = owner?.makeHello(self) else {
            state = .stopped
            return
        }
        let connection = PeerConnection(dialling: hello, limits: limits, owner: self)
        state = .connecting(connection)
        let callback: PeerRoute? = owner?.callbackRoute(for: self)
        let timeout: TimeAmount? = callback == nil ? owner?.directDialTimeout : nil
        TCPConnector.connect(
            connection, by: callback ?? .direct(address), on: eventLoop,
            timeout: min(timeout ?? limits.timeout, limits.timeout),
            protect: owner?.security?.protect(dialled:for:)
        ) { [weak self] failure in
            guard let self, self.current === connection else { return }
            self.failed(failure.reason, cause: .other)
            if failure.isRefused { self.owner?.diallerRefused(self) }
        }
    }

    /// Gives up a dial that has had no answer yet, and dials again after the backoff.
    func abandonDial() {
        guard case .connecting(let connection) = state, !connection.hasConnected else { return }
        connection.abandon()
        wait()
    }

    /// Closes the connection and stops redialling, without notifying the link.
    func stop() {
        switch state {
        case .stopped: break
        case .connecting(let connection), .up(let connection): connection.abandon()
        case .waiting(let timer): timer.cancel()
        }
        state = .stopped
    }

    private var current: PeerConnection? {
        switch state {
        case .connecting(let connection), .up(let connection): connection
        case .stopped, .waiting: nil
        }
    }

    private func failed(_ reason: String, cause: LinkFailureCause) {
        lastFailure = (reason, cause)
        owner?.diallerFailed(self, mayBeTransient: cause == .other && current?.hasConnected == true)
        if logFilter.shouldLog(reason, now: .now()) {
            logger.log(
                level: purpose == .control && owner?.usesCallbacks != true ? .warning : .debug,
                "no \(purpose) connection to \(address): \(reason)",
                metadata: ["advice": "this agent keeps trying; check the agent there, its log, and the firewall"])
        }
        // A long backoff from the time when the peer was offline must not delay the first callback.
        if purpose == .control, owner?.usesCallbacks == true, cause == .other { backoff = ReconnectBackoff() }
        wait()
    }

    private func wait() {
        let timer = eventLoop.assumeIsolated().scheduleTask(in: backoff.next(using: &generator)) { [weak self] in
            self?.dial() ?? ()
        }
        state = .waiting(timer)
    }

    // MARK: PeerConnectionOwner

    func connection(_ connection: PeerConnection, validate welcome: PeerHelloReply) -> String? {
        owner?.objection(to: welcome, on: connection)
    }

    func connectionEstablished(_ connection: PeerConnection) {
        guard connection === current else { return connection.abandon() }
        state = .up(connection)
        lastFailure = nil
        logFilter = LogMessageRateLimiter()
        logger.debug("\(purpose) connection to member \(peer) at \(connection.remoteAddress) is up")
        owner?.diallerUp(self)
    }

    func connection(_ connection: PeerConnection, received frame: PeerFrame) {
        if connection === current { owner?.dialler(self, received: frame) }
    }

    func connectionWritable(_ connection: PeerConnection) {
        if connection === current { owner?.diallerWritable(self) }
    }

    func connectionClosed(_ connection: PeerConnection, reason: String) {
        guard connection === current else { return }
        guard let establishedAt = connection.establishedAt else {
            return failed(reason, cause: connection.failureCause)
        }
        backoff.wasUp(for: .now() - establishedAt)
        lastFailure = (reason, connection.failureCause)
        logger.debug("\(purpose) connection to member \(peer) at \(connection.remoteAddress) is down: \(reason)")
        wait()
        owner?.diallerDown(self, reason: "\(purpose) connection: \(reason)")
    }
}

/// Rate-limits a log message: a different text at most once a second, the same text at most once a minute.
struct LogMessageRateLimiter {
    private var reason: String?
    private var at: NIODeadline?

    mutating func shouldLog(_ reason: String, now: NIODeadline) -> Bool {
        if let at {
            if now - at < .seconds(1) { return false }
            if reason == self.reason, now - at < .minutes(1) { return false }
        }
        self.reason = reason
        self.at = now
        return true
    }
}

/// Exponential reconnect backoff from 50 ms to 1 s, with jitter so that nodes do not redial in step. After a stable
/// connection the first retry is immediate, to detect quickly that the peer's process has exited.
struct ReconnectBackoff {
    static let first: TimeAmount = .milliseconds(50)
    static let longest: TimeAmount = .seconds(1)

    private var failures = 0
    private var wasUp = false

    mutating func next(using generator: inout some RandomNumberGenerator) -> TimeAmount {
        if wasUp {
            wasUp = false
            return .milliseconds(1)
        }
        let doubled = ReconnectBackoff.first.nanoseconds << min(failures, 5)
        failures += 1
        let whole = min(doubled, ReconnectBackoff.longest.nanoseconds)
        return .nanoseconds(Int64.random(in: whole / 2...whole, using: &generator))
    }

    /// Resets the backoff if the connection lasted at least the longest delay.
    mutating func wasUp(for time: TimeAmount) {
        guard time >= ReconnectBackoff.longest else { return }
        failures = 0
        wasUp = true
    }
}
