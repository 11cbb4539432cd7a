import API
import APIModel
import Backups
import ClusterCore
import Foundation
import Logging
import NodeRuntime
import ReplicatedLog
import WANLink

/// The certificates, keys and tokens of a node, kept up to date while it runs.
@NodeLoop
final class NodeCredentials: NodePart {
    let context: NodeContext
    /// Nil without certificates.
    let certificates: MemberCertificate?
    nonisolated let tls: ServiceTLS
    private let reloader: FileReloader
    let apiTokens: APITokenSync
    /// For requests that members pass on to each other's API.
    nonisolated let passes: MemberPasses

    init(_ context: NodeContext, tls: ServiceTLS) throws {
        self.tls = tls
        self.context = context
        passes = MemberPasses(own: context.identity.number.rawValue)
        let (configuration, threads, logger) = (context.configuration, context.consensus.threads, context.logger)
        certificates = MemberCertificate(configuration, network: context.network, threads: threads, logger: logger)
        reloader = FileReloader(logger: logger)
        apiTokens = try APITokenSync(
            APITokenFile(dataDirectory: configuration.node.dataDirectory), network: context.network, threads: threads,
            logger: logger)
    }

    var warnings: [String] { reloader.warnings }

    func start(backups: Backups?) {
        certificates?.start(reloader) { [context] in context.others.map(\.address) }
        tls.register(with: reloader)
        if consensus.log.cipher != nil || configuration.backup.encryptionKeyFile != nil {
            // Not on a change: data would be lost with a key that an editor saves only for a moment.
            reloader.watch("encryption keys", files: [], reload: { [self] in try await reloadKeys(backups) })
        }
        reloader.start()
        apiTokens.start(journal: context.journal)
    }

    private func reloadKeys(_ backups: Backups?) async throws {
        let ring = try await BlockingThread.run("keys") { [configuration] in
            let ring = KeyRing(configuration)
            try ring.checkLog(.newestSegment)
            _ = try ring.backupKeys()
            return ring
        }
        consensus.log.cipher?.update(active: try ring.logKey(), others: ring.all)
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
            context.sendReport()
        }
        return RenewedCertificate(notAfter: fresh.notAfter.formatted(.iso8601))
    }

    /// Closes the lines of whoever has a member's stolen key.
    func learn(renewedKeys: [String: Date]) {
        guard context.removedMembers.learn(renewed: renewedKeys) else { return }
        logger.notice(
            "older certificates of members whose key was stolen are refused",
            metadata: ["ids": "\(renewedKeys.keys.sorted().joined(separator: ","))"])
        context.network.closeExpired { context.removedMembers.objection(to: $0) }
    }
}
