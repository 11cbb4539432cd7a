import APIModel
import Channels
import ClusterCore
import Config
import Foundation
import Jobs
import Logging
import NIOCore
import NIOPosix
import Platform
import Replication
import WANLink

/// The certificate with which this node talks to other members. This type renews it, closes links whose certificates have expired,
/// and admits callers without one while join tokens are valid.
@NodeLoop
package final class NodeCertificateManager: NodeComponent {
    private static let pollInterval = Duration.seconds(1)
    /// The minimum time between automatic renewals, successful or not.
    private static let renewalInterval = Duration.seconds(3_600)

    package let environment: NodeEnvironment
    package private(set) var material: TLSMaterial
    private let network: PeerNetwork
    private let renewalJob: Job
    private var allowsEnrolment = false
    private var refusals = LogLineRateLimiter()

    /// Returns nil if members talk without TLS.
    init?(_ environment: NodeEnvironment, network: PeerNetwork) {
        guard let material = network.configuration.security?.material else { return nil }
        self.environment = environment
        self.material = material
        self.network = network
        renewalJob = environment.jobs.makeJob("certificate renewal", backoff: .fixed(Self.renewalInterval))
    }

    private var files: TLSFiles { configuration.tlsFiles }

    package var issuer: CertificateIssuer { .init(files: files, threads: threads, clock: clock, logger: logger) }

    func start(_ reloader: CredentialFileReloader) {
        reloader.watch("certificates", files: [files.ca, files.certificate, files.privateKey]) { [self] in
            CertificateExpiryWarning.warning(material, now: clock.date, failure: renewalJob.failure)
        } reload: { [self, files, clock, node = configuration.node.id] in
            try use(await threads.runIfActive { try TLSLoader.load(files, node: node, now: clock.date) })
        }
        jobs.makeJob("certificate checks").start { [self] in
            while true {
                await poll()
                try await clock.sleep(for: Self.pollInterval)
            }
        }
    }

    private func renewIfDue() {
        guard CertificateRenewer.isDue(material, now: clock.date) else { return }
        renewalJob.startIfDue { [self] in
            _ = try await requestRenewal(isWanted: false, replacesKey: false)
            // The old certificate stays in use, and due for renewal, until the new files are reloaded.
            renewalJob.postpone(by: Self.renewalInterval)
        } onFailure: { [logger] error in
            logger.info("cannot renew this node's certificate yet", metadata: ["reason": "\(error)"])
        }
    }

    /// Renews the certificate at an administrator's request. Returns when the new one is in use.
    func renew(replacesKey: Bool) async throws -> CertificateDetails {
        try use(await requestRenewal(isWanted: true, replacesKey: replacesKey))
        renewalJob.reset()
        return material.certificate
    }

    private func requestRenewal(isWanted: Bool, replacesKey: Bool) async throws -> TLSMaterial {
        let members = PeerRequestClient(network: network, logger: logger)
        return try await CertificateRenewer(
            configuration: configuration, members: members, threads: threads, clock: clock
        )
        .run(asking: cluster.others.map(\.address), isWanted: isWanted, replacesKey: replacesKey)
    }

    private func poll() async {
        renewIfDue()
        network.closeExpired()
        let tokens = JoinTokenStore(folder: files.tokens)
        let hasTokens = try? await threads.runIfActive { [clock] in tokens.hasTokens(now: clock.date) }
        guard let hasTokens, hasTokens != allowsEnrolment else { return }
        allowsEnrolment = hasTokens
        do { try use(material) } catch {
            logger.error(
                """
                cannot use the certificates of this node, so new hosts may be unable to join here. Check them with \
                `wolfscale cert show`
                """, metadata: ["error": "\(error)"])
        }
    }

    private func use(_ fresh: TLSMaterial) throws {
        network.setSecurity(try PeerTLSContexts(fresh), allowsEnrolment: allowsEnrolment)
        material = fresh
    }

    /// Logs a refused peer request. The log is rate-limited, because anybody may connect while join tokens exist.
    package func logRefusal(_ hello: PeerHello, _ reason: String) {
        let who = hello.certificate?.name ?? "a caller without a certificate"
        refusals.warn(
            logger,
            """
            refused a request of \(who) at \(hello.remoteAddress): \(reason). If that host is yours, see \
            /usr/share/doc/wolfscale/docs/run/security.md#a-new-host-is-refused
            """)
    }

    package func status() -> NodeStatus.TLS {
        NodeStatus.TLS(
            enabled: true, certificate: material.certificate.name,
            notAfter: material.certificate.notAfter.formatted(.iso8601),
            daysLeft: material.certificate.daysLeft(at: clock.date),
            caNotAfter: material.authoritiesExpiry.formatted(.iso8601)
        )
    }
}

/// Renews this node's certificate through the member that has the CA's key.
struct CertificateRenewer: Sendable {
    let configuration: Configuration
    let members: PeerRequestClient
    let threads: any BlockingWorkPool
    let clock: any NodeClock

    /// Whether the certificate is in the last third of its lifetime, which leaves months to retry a renewal.
    ///
    /// Never during a CA rotation, because some members may not trust the new CA yet.
    static func isDue(_ material: TLSMaterial, now: Date) -> Bool {
        let certificate = material.certificate
        let life = certificate.notAfter.timeIntervalSince(certificate.notBefore)
        return !material.authorities.isRotating && certificate.notAfter.timeIntervalSince(now) < life / 3
    }

    /// Obtains a new certificate and writes its files, which the agent reloads within a second.
    ///
    /// - Parameter addresses: The peer addresses of the other members.
    /// - Parameter isWanted: Whether an administrator requested the renewal.
    /// - Parameter replacesKey: Whether to replace the private key too, because it is compromised.
    func run(asking addresses: [String], isWanted: Bool, replacesKey: Bool) async throws -> TLSMaterial {
        let (files, id) = (configuration.tlsFiles, configuration.node.id)
        let key = try await threads.runIfActive {
            try replacesKey ? NodeCSR.makeKey() : String(contentsOfFile: files.privateKey, encoding: .utf8)
        }
        let request = try NodeCSR.make(
            node: id, hosts: CertificateHosts.own(configuration), keyPEM: key)
        let issued = try await issue(request, asking: addresses, isWanted: isWanted)
        let material = try TLSMaterial(
            TLSMaterial.PEMContents(ca: issued.ca, certificate: issued.certificate, privateKey: key))
        if let problem = material.problem(node: id, now: clock.date) { throw problem }
        try await threads.runIfActive { try put(issued, replacesKey ? key : nil, files) }
        return material
    }

    private func issue(
        _ request: String, asking addresses: [String], isWanted: Bool
    ) async throws -> PeerAnswer.IssuedCertificate {
        let files = configuration.tlsFiles
        if FileManager.default.fileExists(atPath: files.caKey) {
            return try await threads.runIfActive {
                try files.renew(try NodeCSR(pem: request), isWanted: isWanted)
            }
        }
        var reasons: [String] = []
        for address in addresses {
            switch await members.ask(.renew(id: configuration.node.id, request: request, isWanted: isWanted), address) {
            case .success(.certificate(let issued)): return issued
            case .success(.refused(let reason)), .success(.tryLater(let reason)):
                reasons.append("\(address): \(reason)")
            case .success: reasons.append("\(address): an unexpected answer")
            case .failure(let error): reasons.append("\(address): \(error)")
            }
        }
        throw AgentError("no member issued a certificate (\(reasons.joined(separator: "; ")))")
    }

    /// Writes the renewed files. A new key is staged beside the old one until the certificate is written, so that a
    /// matching pair exists after a crash at any point.
    private func put(_ issued: PeerAnswer.IssuedCertificate, _ key: String?, _ files: TLSFiles) throws {
        if let key { try DurableFile.write(key, to: files.nextPrivateKey) }
        if try String(contentsOfFile: files.ca, encoding: .utf8) != issued.ca {
            try DurableFile.write(issued.ca, to: files.ca, mode: 0o644)
        }
        try DurableFile.write(issued.certificate, to: files.certificate, mode: 0o644)
        if key != nil { try files.takeNextPrivateKey() }
    }
}

extension [CertificateDetails] {
    /// Whether these trusted CAs include one that some members may lack. The first CA of a shared secret is known to all.
    fileprivate var isRotating: Bool { count > 1 && !allSatisfy(SharedSecretAuthority.isDerived) }
}

extension TLSFiles {
    var nextPrivateKey: String { privateKey + ".next" }

    func takeNextPrivateKey() throws(AgentError) {
        do { try DurableFile.move(nextPrivateKey, to: privateKey) } catch { throw AgentError("\(error)") }
    }

    /// Signs a member's certificate request. Needs the CA's key on this host.
    func renew(_ request: NodeCSR, isWanted: Bool) throws -> PeerAnswer.IssuedCertificate {
        let authority = try loadAuthority()
        let trusted = try trustedAuthorities()
        // During a CA rotation, two hosts may have a CA key. Only the new CA may sign.
        let authorities = try CertificateDetails.all(inPEM: trusted)
        guard authorities.first == authority.details else {
            throw AgentError(
                "this host issues no certificates, because its CA is being replaced; use the host with the new CA's key"
            )
        }
        guard isWanted || !authorities.isRotating else {
            throw AgentError("the CA is being replaced; automatic renewals wait until that is finished")
        }
        return PeerAnswer.IssuedCertificate(certificate: try authority.issue(request), ca: trusted)
    }
}
