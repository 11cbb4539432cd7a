import API
import APIModel
import Backups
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
final class NodeCredentials: NodeComponent {
    let environment: NodeEnvironment
    /// This node's certificate for peer links; nil if members talk without TLS.
    let certificates: MemberCertificate?
    nonisolated let tls: ServiceTLS
    private let network: PeerNetwork
    private let removed: RemovedMembers
    private let reloader: FileReloader
    let apiTokens: APITokenSync
    /// Authenticates API requests that members forward to each other.
    nonisolated let passes: MemberPasses

    init(_ environment: NodeEnvironment, network: PeerNetwork, removed: RemovedMembers, tls: ServiceTLS) throws {
        self.network = network
        self.removed = removed
        self.tls = tls
        self.environment = environment
        passes = MemberPasses(own: environment.identity.number.rawValue)
        let (configuration, threads, logger) = (environment.configuration, environment.threads, environment.logger)
        certificates = MemberCertificate(configuration, network: network, threads: threads, logger: logger)
        reloader = FileReloader(logger: logger)
        apiTokens = try APITokenSync(
            APITokenFile(dataDirectory: configuration.node.dataDirectory), network: network, threads: threads,
            logger: logger)
    }

    var warnings: [String] { reloader.warnings }

    func start(backups: Backups?) {
        certificates?.start(reloader) { [cluster] in cluster.others.map(\.address) }
        tls.register(with: reloader)
        if cluster.log.cipher != nil || configuration.backup.encryptionKeyFile != nil {
            // Keys are reloaded only on SIGHUP: data would be lost if it were encrypted with a key that an editor saved
            // only briefly.
            reloader.watch("encryption keys", files: [], reload: { [self] in try await reloadKeys(backups) })
        }
        reloader.start()
        apiTokens.start(journal: history.accessLog)
    }

    private func reloadKeys(_ backups: Backups?) async throws {
        let ring = try await BlockingThread.run("keys") { [configuration] in
            let ring = KeyRing(configuration)
            try ring.checkLog(.newestSegment)
            _ = try ring.backupKeys()
            return ring
        }
        cluster.log.cipher?.update(active: try ring.logKey(), others: ring.all)
        backups?.keys.ring = ring
    }

    func stop() {
        certificates?.stop()
        apiTokens.stop()
        reloader.stop()
    }

    func renewCertificate(isStolen: Bool) async throws(AdministrationError) -> RenewedCertificate {
        guard let certificates else {
            throw .refused(reason: "members talk without TLS here; see `wolfscale cert init`")
        }
        let fresh: CertificateDetails
        do throws(AgentError) { fresh = try await certificates.renew(makesKey: isStolen) } catch {
            throw .refused(reason: "\(error)")
        }
        if isStolen {
            learn(renewedKeys: [identity.nodeID: fresh.issuedAt])
            peers.sendReport()
        }
        return RenewedCertificate(notAfter: fresh.notAfter.formatted(.iso8601))
    }

    /// Records that members replaced their stolen keys, and closes links that use the older certificates.
    func learn(renewedKeys: [String: Date]) {
        guard removed.learn(renewed: renewedKeys) else { return }
        logger.notice(
            "older certificates of members whose key was stolen are refused",
            metadata: ["ids": "\(renewedKeys.keys.sorted().joined(separator: ","))"])
        network.closeExpired { removed.objection(to: $0) }
    }
}
