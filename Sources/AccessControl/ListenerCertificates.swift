import API
import Config
import Cryptography
import Foundation
import Platform
import Probes
import Proxy
import TLS
import WANLink

/// The certificates and trusted authorities of the HTTP API, the proxy and the relay. The agent, a standalone proxy and
/// `wolfscale validate` all load them here.
package struct ListenerCertificates: Sendable {
    package enum Listener: String, Sendable, CaseIterable { case api, proxy, relay }

    package private(set) var certificates: [Listener: ServerCertificate] = [:]
    /// The CAs that are trusted in calls to the members' APIs.
    package let apiTrust: APITrustStore
    package private(set) var databases: DatabaseTLS?
    package private(set) var tunnelledDatabases: DatabaseTLS?
    private let configuration: Configuration

    /// Loads the certificate and key files; blocks.
    package init(_ configuration: Configuration) throws {
        self.configuration = configuration
        let (proxy, relay, isNode) = (configuration.proxy, configuration.relay, configuration.use == .node)
        let hasAPI = isNode ? configuration.api.enabled : configuration.standaloneAPI != nil
        if isNode, hasAPI, let problem = configuration.apiCertificateProblem { throw AgentError(problem) }
        do { apiTrust = try APITrustStore(isNode && !hasAPI ? .system : configuration.apiTrust) } catch {
            throw AgentError("api.tls_ca: \(error)")
        }
        if hasAPI, isNode || configuration.api.tlsCertificate != nil, let files = configuration.apiCertificate {
            try load(.api, files.certificate, files.privateKey)
        }
        if isNode, relay.tls != .off { try load(.relay, relay.tlsCertificate, relay.tlsPrivateKey) }
        guard proxy.enabled || !isNode else { return }
        // MariaDB's clients of 11.4 and later refuse a server without TLS.
        try load(.proxy, proxy.tlsCertificate, proxy.tlsPrivateKey)
        guard proxy.databaseTLS != .off else { return }
        let signed: DatabaseTLS.Trust = proxy.databaseTLSCA.map { .authority($0) } ?? .anybody
        databases = try DatabaseTLS(proxy.databaseTLS == .verify ? .name(authority: proxy.databaseTLSCA) : signed)
        // A bridge's tunnel ends at the other agent, which chooses the Galera node. So no host name can be checked.
        tunnelledDatabases = try DatabaseTLS(signed)
    }

    /// Without files, the listener gets a self-signed certificate.
    private mutating func load(_ listener: Listener, _ certificate: String?, _ privateKey: String?) throws {
        guard let certificate, let privateKey else {
            let own = try CertificateAuthority.selfSigned(name: "wolfscale-\(listener)")
            certificates[listener] = try ServerCertificate(certificatePEM: own.certificatePEM, keyPEM: own.keyPEM)
            return
        }
        do { certificates[listener] = try ServerCertificate(certificate: certificate, privateKey: privateKey) } catch {
            throw AgentError(
                "cannot use \(certificate) with \(privateKey): \(error); check \(listener).tls_certificate and "
                    + "\(listener).tls_private_key")
        }
    }

    @NodeLoop
    package func register(with reloader: CredentialFileReloader) {
        func watch(
            _ name: String, _ files: [String], of listener: Listener? = nil,
            reload: @escaping @Sendable () throws -> Void
        ) {
            reloader.watch(
                name, files: files,
                warning: { [clock = reloader.clock] in listener.flatMap { expiryWarning($0, now: clock.date) } },
                reload: { try await BlockingThread.run("reload", reload) })
        }
        for (listener, certificate) in certificates {
            guard let files = certificate.files else { continue }
            watch("\(listener) certificates", [files.certificate, files.privateKey], of: listener) {
                try certificate.reload()
            }
        }
        if let file = apiTrust.roots.file { watch("API authorities", [file]) { try apiTrust.reload() } }
        if databases != nil, let file = configuration.proxy.databaseTLSCA {
            watch("database authorities", [file]) {
                try databases?.reload()
                try tunnelledDatabases?.reload()
            }
        }
    }

    // MARK: Expiry

    /// The listener's chain, if an administrator has to renew it.
    private func suppliedChain(of listener: Listener) -> [Certificate] {
        guard let certificate = certificates[listener], let file = certificate.files?.certificate,
            configuration.use == .proxy || file != configuration.tlsFiles.certificate
        else { return [] }
        return certificate.current.chain
    }

    private func expiryWarning(_ listener: Listener, now: Date) -> String? {
        CertificateExpiryWarning.warning(suppliedChain(of: listener), of: "\(listener).tls_certificate", now: now)
    }

    package func expiryWarnings(now: Date) -> [String] { Listener.allCases.compactMap { expiryWarning($0, now: now) } }

    package var metrics: [MetricFamily] {
        let expiries = Listener.allCases.compactMap { listener in
            suppliedChain(of: listener).map(\.notAfter).min().map { (listener: listener.rawValue, date: $0) }
        }
        guard !expiries.isEmpty else { return [] }
        return [
            .each(
                .gauge, "wolfscale_tls_listener_certificate_end_seconds",
                "When the first certificate in a listener's chain expires, since 1970.", expiries
            ) { (["listener": $0.listener], $0.date.timeIntervalSince1970) }
        ]
    }
}
