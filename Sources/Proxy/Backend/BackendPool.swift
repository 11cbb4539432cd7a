import ClusterCore
import MariaDBWire
import NIOCore

/// Keeps the database connections of disconnected clients for reuse (`proxy.pool`). Confined to its event loop.
///
/// A connection is reset when its client disconnects, so that no lock or transaction outlives the client. The next
/// client logs in with COM_CHANGE_USER, which makes the server start a fresh session for that account. Reuse saves
/// connecting, a tunnel's handshakes and starting a server thread.
final class BackendPool: BackendConnectionDelegate, @unchecked Sendable {  // all state is confined to the loop
    private struct IdleConnection {
        var connection: BackendConnection
        /// Nil while the connection's COM_RESET_CONNECTION is in flight.
        var expiry: Scheduled<Void>?
    }

    /// How long an idle connection stays in the pool.
    static let lifetime = TimeAmount.seconds(60)

    private let connectionsMax: Int
    private let eventLoop: any EventLoop
    /// The idle connections, reused last in, first out.
    private var idle: [IdleConnection] = []
    private var isClosed = false

    /// - Parameter connectionsMax: The pool's capacity; 0 disables pooling.
    init(connectionsMax: Int, on eventLoop: any EventLoop) {
        self.connectionsMax = connectionsMax
        self.eventLoop = eventLoop
    }

    var count: Int { idle.count { $0.expiry != nil } }

    /// Takes over a session's connection. False if it is not reusable or the pool is full; the caller then keeps it.
    func offer(_ connection: BackendConnection) -> Bool {
        guard !isClosed, idle.count < connectionsMax, connection.isReusable else { return false }
        connection.setDelegate(self)
        idle.append(IdleConnection(connection: connection))
        connection.run(ByteBuffer(bytes: [MySQLCommandCode.resetConnection]), shape: .onePacket) { [self] answer in
            guard let index = idle.lastIndex(where: { $0.connection === connection }) else { return }
            idle.remove(at: index)
            if case .error = answer { return connection.close() }
            let expiry = eventLoop.scheduleTask(in: Self.lifetime) { [weak self] in
                guard let self else { return }
                self.discard { $0 === connection }
            }
            idle.append(IdleConnection(connection: connection, expiry: expiry))
        }
        return true
    }

    /// Removes a matching idle connection from the pool and passes ownership to the caller.
    func take(where fits: (BackendConnection) -> Bool) -> BackendConnection? {
        guard let index = idle.lastIndex(where: { $0.expiry != nil && fits($0.connection) }) else { return nil }
        let entry = idle.remove(at: index)
        entry.expiry?.cancel()
        return entry.connection
    }

    func discard(where isUseless: (BackendConnection) -> Bool) {
        let useless = idle.filter { isUseless($0.connection) }
        idle.removeAll { isUseless($0.connection) }
        for entry in useless {
            entry.expiry?.cancel()
            entry.connection.close()
        }
    }

    func close() {
        isClosed = true
        discard { _ in true }
    }

    // MARK: BackendConnectionDelegate

    func mayLogIn(from address: String) -> Bool { false }
    func header(for address: BackendAddress) -> ProxyProtocolHeader? { nil }
    func backend(_ backend: BackendConnection, asks payload: ByteBuffer) { discard { $0 === backend } }
    func backendLoggedIn(_ backend: BackendConnection) {}
    /// Data on an idle connection can only be the error with which the server disconnects.
    func backend(_ backend: BackendConnection, received bytes: inout ByteBuffer) {
        bytes.moveReaderIndex(to: bytes.writerIndex)
        discard { $0 === backend }
    }
    func backendReadComplete(_ backend: BackendConnection) {}
    func backendWritabilityChanged(_ backend: BackendConnection) {}
    func backend(_ backend: BackendConnection, ended reason: BackendCloseReason) {
        discard { $0 === backend }
    }
}
