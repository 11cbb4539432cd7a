import API
import APIModel
import ClusterCore
import Foundation
import Logging
import NodeRuntime
import ReplicatedLog
import WANLink

/// The certificates and tokens of a node, kept up to date while it runs.
@NodeLoop
final class NodeCredentials: NodePart {
    let context: NodeContext
    /// Nil without certificates.
    let certificates: CertificateReloader?
    let apiCertificates: APICertificateReloader?
    let apiTokens: APITokenSync
    /// For requests that members pass on to each other's API.
    nonisolated let passes: MemberPasses

    init(_ context: NodeContext) throws {
        self.context = context
        passes = MemberPasses(own: context.identity.number.rawValue)
        let (configuration, threads, logger) = (context.configuration, context.consensus.threads, context.logger)
        certificates = CertificateReloader(configuration, network: context.network, threads: threads, logger: logger)
        apiCertificates =
            configuration.api.enabled
            ? try APICertificateReloader(configuration, threads: threads, logger: logger) : nil
        apiTokens = try APITokenSync(
            APITokenFile(dataDirectory: configuration.node.dataDirectory), network: context.network, threads: threads,
            logger: logger)
    }

    func start() {
        certificates?.start { [context] in context.others.map(\.address) }
        apiCertificates?.start()
        apiTokens.start(journal: context.journal)
    }

    func stop() {
        certificates?.stop()
        apiTokens.stop()
        apiCertificates?.stop()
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
