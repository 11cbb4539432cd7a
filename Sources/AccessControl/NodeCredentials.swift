import API
import APIModel
import ClusterCore
import Config
import Foundation
import Logging
import Platform
import ReplicatedLog
import Replication
import WANLink

/// The certificates, keys and tokens of a node, kept up to date while it runs.
@NodeLoop
package final class NodeCredentials: NodeComponent {
    package let environment: NodeEnvironment
    /// This node's certificate for peer links; nil if members talk without TLS.
    package let certificates: NodeCertificateManager?
    package nonisolated let tls: ListenerCertificates
    package let startupSecrets: StartupSecretMonitor
    private let network: PeerNetwork
    private let removed: MemberCertificateRevoker
    private let reloader: CredentialFileReloader
    private var weakKeys: [WeakSecret]
    /// The weak tokens and cluster secrets. Unlike keys, they are read only at the start.
    private let otherWeakSecrets: [WeakSecret]
    package nonisolated let apiTokens: APITokenSync
    /// Authenticates API requests that members forward to each other.
    package nonisolated let passes: ForwardedRequestAuth

    package init(
        _ environment: NodeEnvironment, network: PeerNetwork, removed: MemberCertificateRevoker,
        tls: ListenerCertificates
    ) throws {
        self.network = network
        self.removed = removed
        self.tls = tls
        self.environment = environment
        let keys: [WeakSecret] = environment.configuration.weakKeys
        (weakKeys, otherWeakSecrets) = (keys, environment.configuration.weakSecrets.filter { !keys.contains($0) })
        passes = ForwardedRequestAuth(own: environment.identity.number.rawValue)
        certificates = NodeCertificateManager(environment, network: network)
        reloader = CredentialFileReloader(clock: environment.clock, logger: environment.logger)
        startupSecrets = StartupSecretMonitor(environment.configuration)
        apiTokens = try APITokenSync(environment, network: network)
    }

    package var warnings: [String] { reloader.warnings }
    package var weakSecretAlarms: [String] { (weakKeys + otherWeakSecrets).map(\.alarm) }

    /// - Parameter keysReloaded: Called with the new encryption keys after a SIGHUP.
    package func start(keysReloaded: @escaping @NodeLoop (KeyRing) -> Void) {
        certificates?.start(reloader)
        tls.register(with: reloader)
        if cluster.log.cipher != nil || configuration.backup.encryptionKeyFile != nil {
            // Keys are reloaded only on SIGHUP: data would be lost if it were encrypted with a key that an editor saved
            // only briefly.
            reloader.watch("encryption keys", files: [], reload: { [self] in keysReloaded(try await reloadKeys()) })
        }
        reloader.start(on: jobs)
        startupSecrets.start(on: jobs, clock: clock)
        apiTokens.start()
    }

    private func reloadKeys() async throws -> KeyRing {
        let ring = try await BlockingThread.run("keys") { [configuration] in
            let ring = KeyRing(configuration)
            try ring.checkLog(.newestSegment)
            _ = try ring.backupKeys()
            return ring
        }
        cluster.log.cipher?.update(active: try ring.logKey(), others: ring.all)
        weakKeys = try await BlockingThread.run("keys") { [configuration] in configuration.weakKeys }
        return ring
    }

    package func renewCertificate(isStolen: Bool) async throws(AdministrationError) -> CertificateRenewalResult {
        guard let certificates else {
            throw .refused(reason: "members talk without TLS here; see `wolfscale cert init`")
        }
        let fresh: CertificateDetails
        do { fresh = try await certificates.renew(replacesKey: isStolen) } catch { throw .refused(reason: "\(error)") }
        if isStolen {
            learn(renewedKeys: [identity.nodeID: fresh.issuedAt])
            peers.sendReport()
        }
        return CertificateRenewalResult(notAfter: fresh.notAfter.formatted(.iso8601))
    }

    /// Records that members replaced their stolen keys, and closes links that use the older certificates.
    package func learn(renewedKeys: [String: Date]) {
        guard removed.learn(renewed: renewedKeys) else { return }
        logger.notice(
            "older certificates of members whose key was stolen are refused",
            metadata: ["ids": "\(renewedKeys.keys.sorted().joined(separator: ","))"])
        network.closeExpired { removed.objection(to: $0) }
    }
}
