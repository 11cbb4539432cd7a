import Cryptography
import Foundation
import TLS

@testable import WANLink

/// A CA of a test's own, and what it signs.
final class TestAuthority: Sendable {
    let authority: CertificateAuthority

    init(_ cluster: String = "test") throws { authority = try CertificateAuthority.make(cluster: cluster) }

    var pem: String { authority.certificatePEM }

    /// - Parameter trusting: more authorities than this one.
    func texts(
        _ node: String, days: Int = 10, now: Date = Date(), trusting others: [TestAuthority] = []
    ) throws -> TLSMaterial.PEMContents {
        let issued = try authority.issue(node: node, hosts: ["127.0.0.1"], days: days, now: now)
        let trusted = ([self] + others).map { $0.pem }.joined()
        return TLSMaterial.PEMContents(ca: trusted, certificate: issued.certificatePEM, privateKey: issued.keyPEM)
    }

    func security(
        _ node: String, days: Int = 10, now: Date = Date(), trusting others: [TestAuthority] = []
    ) throws -> PeerTLSContexts {
        try PeerTLSContexts(try TLSMaterial(texts(node, days: days, now: now, trusting: others)))
    }

    /// A client that trusts this authority and shows the given certificate, or none.
    func client(as texts: TLSMaterial.PEMContents? = nil) throws -> TLSContext {
        let identity = try texts.map {
            try TLSIdentity(chain: Certificate.all(inPEM: $0.certificate), keyPEM: $0.privateKey)
        }
        return try TLSContext(identity, trusting: .signed(by: .only(Certificate.all(inPEM: pem))), from: .v13)
    }
}

extension TestNode {
    /// A node `node-NUMBER` with a certificate of `authority`.
    static func start(
        _ number: UInt16?, of authority: TestAuthority, certificate: PeerTLSContexts? = nil,
        delegate: RecordingDelegate = RecordingDelegate(), timeout: Duration = .seconds(60),
        adjust: (inout PeerNetwork.Configuration) -> Void = { _ in }
    ) async throws -> TestNode {
        let security = try certificate ?? authority.security("node-\(number ?? 0)")
        return try await start(number, delegate: delegate, timeout: timeout) {
            $0.security = security
            adjust(&$0)
        }
    }
}
