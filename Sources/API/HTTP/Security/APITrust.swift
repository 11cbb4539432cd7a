import Cryptography
import Synchronization
import TLS

/// Whom a client of a member's API believes, over `https`: members that pass requests on, commands, standalone proxies.
public final class APITrust: Sendable {
    public enum Roots: Sendable, Equatable {
        /// Those of the operating system; the certificate must name the host that was dialled.
        case system
        /// Those of a PEM file; the certificate must name the host that was dialled.
        case file(String)
        /// The cluster's own authority: it signs for members only, which are known by their names and not by their hosts'.
        case cluster(String)
        /// As `system` or `file`, for a server on this machine, which is dialled by an address that no certificate names.
        case here(String?)

        public var file: String? {
            switch self {
            case .system: nil
            case .file(let path), .cluster(let path): path
            case .here(let path): path
            }
        }
    }

    /// The context is made when it is first needed: reading the system's authorities takes longer than most commands.
    private let current: Mutex<(trust: TLSContext.Trust, context: TLSContext?)>
    public let roots: Roots

    /// Reads the file; blocks.
    public init(_ roots: Roots) throws(CertificateFailure) {
        self.roots = roots
        current = Mutex((try Self.trust(roots), nil))
    }

    /// Reads the file again; when it can't be used what was read before stays.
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
