import Channels
import ClusterCore
import MariaDBWire
import NIOCore
import Synchronization
import TLS

/// How connections to databases are encrypted (`proxy.database_tls`). There is no fallback to plain text.
public final class DatabaseTLS: Sendable {
    public enum Trust: Sendable {
        /// Accepts any certificate, which only protects against passive eavesdropping.
        case anybody
        /// Accepts certificates signed by a CA in this PEM file, without checking the host name.
        case authority(String)
        /// Verifies the CA and that the certificate names the dialled host or IP address. Nil uses the system's CAs.
        case name(authority: String?)
    }

    private let trust: Trust
    private let tls: Mutex<TLSContext>

    /// For accounts with `REQUIRE SSL`, on connections that would otherwise have no TLS of their own.
    static let forAccounts = try? DatabaseTLS(.anybody)

    /// Creates a client context that requires TLS 1.2 or later.
    public init(_ trust: Trust) throws(ProxyError) {
        tls = Mutex(try Self.makeContext(trust))
        self.trust = trust
    }

    /// Reloads the CA certificates, with blocking I/O. On failure the old ones stay in use.
    public func reload() throws(ProxyError) {
        let fresh = try Self.makeContext(trust)
        tls.withLock { $0 = fresh }
    }

    private static func makeContext(_ trust: Trust) throws(ProxyError) -> TLSContext {
        let accepted: TLSContext.Trust =
            switch trust {
            case .anybody: .anybody
            case .authority(let file): .signed(by: .path(file))
            case .name(let file): .signedForHost(by: file.map(TrustedCAs.path) ?? .system())
            }
        do { return try TLSContext(nil, trusting: accepted, from: .v12) } catch {
            throw .tls("the proxy can't load the CA certificates for databases: \(error); check proxy.database_tls_ca")
        }
    }

    /// Starts TLS on a database connection. Later writes are held until the handshake completes.
    func encrypt(_ context: ChannelHandlerContext, to address: BackendAddress) throws {
        var name: String?
        switch address {
        case .tcp(let host, _), .local(_, let host, _): if IPAddress(host) == nil { name = host }
        case .member:
            // This TLS session runs inside the tunnel, which is itself encrypted between the members.
            let handler = try TLSHandler(dialling: nil, with: tls.withLock { $0 })
            return try context.pipeline.syncOperations.addHandler(handler, position: .before(context.handler))
        }
        // Without a host name, the certificate is checked against the peer's IP address.
        let handler = try TLSHandler(dialling: name, with: tls.withLock { $0 })
        try DirectSocketWriter.addNearestToSocket(handler, to: context.pipeline.syncOperations)
    }
}

extension ServerError {
    /// The error for a TLS failure towards the database. It avoids the client library's TLS error code, because clients
    /// reject such codes (2000 and up) from a server.
    static func withoutTLS(_ reason: String) -> ServerError {
        ServerError(
            code: 1105, sqlState: "HY000",
            message: "\(tlsFailure), as proxy.database_tls or the account's REQUIRE SSL demands: \(reason)")
    }

    private static let tlsFailure = "The proxy can't reach the database by TLS"

    var isWithoutTLS: Bool { code == 1105 && message.hasPrefix(Self.tlsFailure) }
}
