import APIModel
import Channels
import Config
import Foundation
import Logging
import NIOCore
import NIOPosix
import Platform
import Replication
import WANLink

/// The certificate with which this node talks to other members. This type renews it, closes links whose certificates have expired,
/// and admits callers without one while join tokens are valid.
@NodeLoop
final class MemberCertificate {
    private let node: String
    private let files: TLSFiles
    private let network: PeerNetwork
    private let threads: NIOThreadPool
    private let logger: Logger
    let enrolment: CertificateEnrolment
    private(set) var material: TLSMaterial
    private var allowsEnrolment = false
    private var polling: Task<Void, Never>?
    private var refusals = LogLimiter()
    private let renewal: CertificateRenewal
    /// Where the other members are.
    private var others: @NodeLoop () -> [String] = { [] }
    private var renewing: Task<Void, Never>?
    private var renewsAgainAt = Date.distantPast
    private var renewalFailure: AgentError?
    private static let pauseAfterFailure: TimeInterval = 3_600

    /// Nil when members talk without TLS.
    init?(_ configuration: Configuration, network: PeerNetwork, threads: NIOThreadPool, logger: Logger) {
        guard let material = network.configuration.security?.material else { return nil }
        node = configuration.node.id
        files = configuration.tlsFiles
        self.material = material
        self.network = network
        self.threads = threads
        self.logger = logger
        enrolment = CertificateEnrolment(files: files, threads: threads, logger: logger)
        renewal = CertificateRenewal(
            configuration: configuration, members: MemberClient(network: network, logger: logger), threads: threads)
    }

    func start(_ reloader: FileReloader, others: @escaping @NodeLoop () -> [String]) {
        self.others = others
        reloader.watch("certificates", files: [files.ca, files.certificate, files.privateKey]) { [self] in
            CertificateExpiry.warning(material, now: Date(), failure: renewalFailure)
        } reload: { [self, files, node] in
            try use(await threads.runIfActive { try TLSLoader.load(files, node: node) })
        }
        polling = Task {
            repeat { await poll() } while (try? await Task.sleep(for: .seconds(1))) != nil
        }
    }

    func stop() {
        polling?.cancel()
        renewing?.cancel()
    }

    private func renewIfDue(now: Date) {
        let addresses = others()
        guard renewing == nil, now > renewsAgainAt, CertificateRenewal.isDue(material, now: now) else { return }
        renewing = Task {
            defer { renewing = nil }
            do throws(AgentError) {
                _ = try await renewal.run(asking: addresses, isWanted: false, makesKey: false)
                renewalFailure = nil
            } catch {
                logger.info("cannot renew this node's certificate yet", metadata: ["reason": "\(error)"])
                renewalFailure = error
            }
            // The new files are loaded at the next poll.
            renewsAgainAt = Date() + Self.pauseAfterFailure
        }
    }

    /// Renews the certificate at an administrator's request. Returns when the new one is in use.
    func renew(makesKey: Bool) async throws(AgentError) -> CertificateDetails {
        let fresh = try await renewal.run(asking: others(), isWanted: true, makesKey: makesKey)
        try use(fresh)
        renewalFailure = nil
        return fresh.certificate
    }

    private func poll() async {
        renewIfDue(now: Date())
        network.closeExpired()
        let isAwaiting = try? await threads.runIfActive { [files] in JoinTokenStore(folder: files.tokens).isAwaiting() }
        guard let isAwaiting, isAwaiting != allowsEnrolment else { return }
        allowsEnrolment = isAwaiting
        do { try use(material) } catch { logger.error("cannot use the certificates", metadata: ["error": "\(error)"]) }
    }

    private func use(_ fresh: TLSMaterial) throws(AgentError) {
        do { network.setSecurity(try LinkSecurity(fresh), allowsEnrolment: allowsEnrolment) } catch {
            throw AgentError("\(error)")
        }
        material = fresh
    }

    /// Logs a refused peer request. The log is rate-limited, because anybody may connect while join tokens exist.
    func refused(_ hello: PeerHello, _ reason: String) {
        let who = hello.certificate?.name ?? "a caller without a certificate"
        refusals.warn(logger, "refused a request of \(who) at \(hello.remoteAddress): \(reason)")
    }

    func status(now: Date = Date()) -> NodeStatus.TLS {
        NodeStatus.TLS(
            enabled: true, certificate: material.certificate.name,
            notAfter: material.certificate.notAfter.formatted(.iso8601),
            daysLeft: material.certificate.daysLeft(at: now), caNotAfter: material.authoritiesExpiry.formatted(.iso8601)
        )
    }
}
