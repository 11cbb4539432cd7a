import Channels
import MariaDBWire
import NIOCore
import Synchronization
import TLS

/// How connections to databases are encrypted (`proxy.database_tls`). There is no way back to plain text.
public final class DatabaseTLS: Sendable {
    public enum Trust: Sendable {
        /// Whoever answers: keeps out who only listens.
        case anybody
        /// Certificates signed by an authority of this PEM file, whomever they name.
        case authority(String)
        /// Those that also name the host, or the address, that was connected to. nil: by an authority that the system trusts.
        case name(authority: String?)
    }

    private let trust: Trust
    private let tls: Mutex<TLSContext>

    /// For accounts with `REQUIRE SSL`, on connections that would otherwise have no TLS of their own.
    static let forAccounts = try? DatabaseTLS(.anybody)

    /// TLS 1.2 and later.
    public init(_ trust: Trust) throws(ProxyError) {
        tls = Mutex(try Self.makeContext(trust))
        self.trust = trust
    }

    /// Reads the authorities again; blocks. If they cannot be used, the old ones stay.
    public func reload() throws(ProxyError) {
        let fresh = try Self.makeContext(trust)
        tls.withLock { $0 = fresh }
    }

    private static func makeContext(_ trust: Trust) throws(ProxyError) -> TLSContext {
        let accepted: TLSContext.Trust =
            switch trust {
            case .anybody: .anybody
            case .authority(let file): .signed(by: .path(file))
            case .name(let file): .signedForHost(by: file.map(Authorities.path) ?? .system())
            }
        do { return try TLSContext(nil, trusting: accepted, from: .v12) } catch {
            throw .tls("the proxy can't use the authorities for databases: \(error); check proxy.database_tls_ca")
        }
    }

    /// Begins TLS on a connection to that address; what is written from now on waits for it.
    func encrypt(_ context: ChannelHandlerContext, to address: BackendAddress) throws {
        var name: String?
        switch address {
        case .tcp(let host, _), .local(_, let host, _): if IPAddress(host) == nil { name = host }
        case .member:
            // Inside the tunnel, which has the members' TLS around it.
            let handler = try TLSHandler(dialling: nil, with: tls.withLock { $0 })
            return try context.pipeline.syncOperations.addHandler(handler, position: .before(context.handler))
        }
        // An address is compared with that of the connection.
        let handler = try TLSHandler(dialling: name, with: tls.withLock { $0 })
        try DirectSocket.addNearestToSocket(handler, to: context.pipeline.syncOperations)
    }
}

extension ServerError {
    /// Not with the number that clients have for it: they take none from 2000 on from a server.
    static func withoutTLS(_ reason: String) -> ServerError {
        ServerError(
            code: 1105, sqlState: "HY000",
            message: "\(tlsFailure), as proxy.database_tls or the account's REQUIRE SSL demands: \(reason)")
    }

    private static let tlsFailure = "The proxy can't reach the database by TLS"

    var isWithoutTLS: Bool { code == 1105 && message.hasPrefix(Self.tlsFailure) }
}
