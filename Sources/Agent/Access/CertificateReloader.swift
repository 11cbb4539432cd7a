import APIModel
import Channels
import Foundation
import Logging
import NIOCore
import NIOPosix
import NodeRuntime
import WANLink

/// Keeps the certificates of a running node: takes new files without a restart, renews its own, closes lines whose certificates have
/// ended, says when they are about to, and opens the door for new nodes while tokens are out.
@NodeLoop
final class CertificateReloader {
    private let node: String
    private let files: TLSFiles
    private let network: PeerNetwork
    private let threads: NIOThreadPool
    private let logger: Logger
    let enrolment: CertificateEnrolment
    private(set) var material: TLSMaterial
    private var seen: [FileStamp?]
    private var unusable = UnusableFiles()
    private var allowsEnrolment = false
    private var warnedAt: Date?
    private var isLooking = false
    private var timer: RepeatedTask?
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
        seen = files.stamps
        renewal = CertificateRenewal(
            configuration: configuration, members: MemberClient(network: network, logger: logger), threads: threads)
    }

    func start(others: @escaping @NodeLoop () -> [String]) {
        self.others = others
        look()
        timer = NodeLoop.eventLoop.scheduleRepeatedTask(initialDelay: .seconds(1), delay: .seconds(1)) {
            [weak self] _ in NodeLoop.assumeIsolated { self?.look() }
        }
    }

    func stop() {
        timer?.cancel()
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
            // The new files are taken at the next look.
            renewsAgainAt = Date() + Self.pauseAfterFailure
        }
    }

    /// An administrator wants a new certificate. Returns when it is in use.
    func renew(makesKey: Bool) async throws(AgentError) -> CertificateDetails {
        let fresh = try await renewal.run(asking: others(), isWanted: true, makesKey: makesKey)
        take(fresh, files.stamps)
        renewalFailure = nil
        return fresh.certificate
    }

    private struct Look: Sendable {
        var stamps: [FileStamp?]
        var isAwaiting: Bool
        /// nil when the files are as before.
        var loaded: Result<TLSMaterial, AgentError>?
    }

    private func look() {
        warn(now: Date())
        renewIfDue(now: Date())
        guard !isLooking else { return }
        isLooking = true
        let (files, node, seen) = (files, node, seen)
        threads.runIfActive(eventLoop: NodeLoop.eventLoop) { () -> Look in
            let stamps = files.stamps
            var look = Look(stamps: stamps, isAwaiting: JoinTokenStore(folder: files.tokens).isAwaiting())
            if stamps != seen {
                do throws(AgentError) { look.loaded = .success(try TLSLoader.load(files, node: node)) } catch {
                    look.loaded = .failure(error)
                }
            }
            return look
        }.whenComplete { [weak self] result in NodeLoop.assumeIsolated { self?.looked(result) } }
    }

    private func looked(_ result: Result<Look, any Error>) {
        isLooking = false
        guard case .success(let look) = result else { return }
        switch look.loaded {
        case .none:
            unusable.areGone()
            network.closeExpired()
        case .success(let fresh): take(fresh, look.stamps)
        case .failure(let error): keep(look.stamps, error)
        }
        if look.isAwaiting != allowsEnrolment {
            allowsEnrolment = look.isAwaiting
            apply(material)
        }
    }

    private func take(_ fresh: TLSMaterial, _ stamps: [FileStamp?]) {
        guard apply(fresh) else { return }
        (seen, material, warnedAt) = (stamps, fresh, nil)
        unusable.areGone()
        logger.notice(
            "new certificates are in use",
            metadata: ["not_after": "\(fresh.certificate.notAfter)", "serial": "\(fresh.certificate.serial)"])
    }

    @discardableResult
    private func apply(_ material: TLSMaterial) -> Bool {
        do {
            network.setSecurity(try LinkSecurity(material), allowsEnrolment: allowsEnrolment)
            return true
        } catch {
            logger.error("cannot use the certificates", metadata: ["error": "\(error)"])
            return false
        }
    }

    /// The old ones stay.
    private func keep(_ stamps: [FileStamp?], _ error: AgentError) {
        network.closeExpired()
        if unusable.found(stamps) {
            logger.error("cannot use the new certificates; the old ones stay in use", metadata: ["error": "\(error)"])
        }
    }

    /// A request was refused; anybody may ask while tokens are out, so it is not said each time.
    func refused(_ hello: PeerHello, _ reason: String) {
        let who = hello.certificate?.name ?? "a caller without a certificate"
        refusals.warn(logger, "refused a request of \(who) at \(hello.remoteAddress): \(reason)")
    }

    private func warn(now: Date) {
        guard let warning = CertificateExpiry.warning(material, now: now, failure: renewalFailure) else { return }
        if let warnedAt, now.timeIntervalSince(warnedAt) < 86_400 { return }
        warnedAt = now
        logger.warning("\(warning)")
    }

    var warnings: [String] {
        [CertificateExpiry.warning(material, now: Date(), failure: renewalFailure)].compactMap { $0 }
    }

    func status(now: Date = Date()) -> NodeStatus.TLS {
        NodeStatus.TLS(
            enabled: true, certificate: material.certificate.name,
            notAfter: material.certificate.notAfter.formatted(.iso8601),
            daysLeft: material.certificate.daysLeft(at: now), caNotAfter: material.authoritiesEnd.formatted(.iso8601))
    }
}
