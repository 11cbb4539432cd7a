import Synchronization
import TLS

/// TLS of the HTTP API's listener: version 1.2 or later. New connections take what ``use(certificate:privateKey:)`` was last given.
public final class APISecurity: Sendable {
    public struct Failure: Error, Sendable, CustomStringConvertible {
        public let description: String
    }

    private let context: Mutex<TLSContext>

    /// Reads the files; blocks.
    ///
    /// - Parameter certificate: a PEM file with the certificate first, then those that signed it.
    public init(certificate: String, privateKey: String) throws(Failure) {
        context = Mutex(try Self.makeContext(certificate, privateKey))
    }

    /// - Throws: when the files do not fit together; then the old ones stay.
    public func use(certificate: String, privateKey: String) throws(Failure) {
        let fresh = try Self.makeContext(certificate, privateKey)
        context.withLock { $0 = fresh }
    }

    var current: TLSContext { context.withLock { $0 } }

    private static func makeContext(_ certificate: String, _ privateKey: String) throws(Failure) -> TLSContext {
        do {
            let identity = try TLSIdentity(certificateFile: certificate, keyFile: privateKey)
            return try TLSContext(identity, trusting: .anybody, from: .v12)
        } catch {
            throw Failure(description: "\(certificate) and \(privateKey) can't be used together: \(error)")
        }
    }
}
