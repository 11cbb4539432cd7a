import Cryptography
import Synchronization
import TLS

/// The CAs that HTTPS clients of a member's API trust: forwarding members, CLI commands and standalone proxies.
public final class APITrust: Sendable {
    public enum Roots: Sendable, Equatable {
        /// The operating system's CAs, with host name verification.
        case system
        /// The CAs in a PEM file, with host name verification.
        case file(String)
        /// The cluster's own CA, without host name verification: it signs only members, and names nodes rather than
        /// hosts.
        case cluster(String)
        /// The system's CAs plus an optional PEM file, without host name verification: for the local agent, which is
        /// dialled by an address that no certificate names.
        case here(String?)

        public var file: String? {
            switch self {
            case .system: nil
            case .file(let path), .cluster(let path): path
            case .here(let path): path
            }
        }
    }

    /// The TLS context is created lazily, because loading the system's CAs takes longer than most commands.
    private let current: Mutex<(trust: TLSContext.Trust, context: TLSContext?)>
    public let roots: Roots

    /// Reads the CA file, blocking the thread.
    public init(_ roots: Roots) throws(CertificateFailure) {
        self.roots = roots
        current = Mutex((try Self.trust(roots), nil))
    }

    /// Reads the CA file again. On failure, the previous CAs stay in effect.
    public func reload() throws(CertificateFailure) {
        let fresh = try Self.trust(roots)
        current.withLock { $0 = (fresh, nil) }
    }

    var context: TLSContext {
        get throws {
            try current.withLock { current in
                let context = try current.context ?? TLSContext(nil, trusting: current.trust, from: .v12)
                current.context = context
                return context
            }
        }
    }

    private static func trust(_ roots: Roots) throws(CertificateFailure) -> TLSContext.Trust {
        do {
            switch roots {
            case .system: return .signedForHost(by: .system())
            case .file(let path): return .signedForHost(by: .only(try Certificate.all(inFile: path)))
            case .cluster(let path): return .signed(by: .only(try Certificate.all(inFile: path)))
            case .here(nil): return .signed(by: .system())
            case .here(let path?): return .signed(by: .system(and: try Certificate.all(inFile: path)))
            }
        } catch { throw CertificateFailure("the authorities can't be read: \(error)") }
    }
}
