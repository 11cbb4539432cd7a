import ClusterCore
import Config
import Foundation
import Logging
import NIOCore
import NIOPosix
import Replication
import WANLink

/// Gives certificates to nodes that come with a token, where the CA's key is.
struct CertificateEnrolment: Sendable {
    let files: TLSFiles
    let threads: NIOThreadPool
    let logger: Logger

    /// - Parameter members: the ids of those in the cluster: nobody gets a certificate in their name by an open token.
    func answer(_ enrolment: PeerRequest.Enrolment, members: Set<String>) async -> PeerAnswer {
        do {
            let request = try CertificateRequest(pem: enrolment.request)
            let secret = enrolment.secret
            let answer = try await threads.runIfActive { try issue(request, secret, members: members) }
            if case .certificate = answer {
                logger.notice("issued a certificate by token", metadata: ["id": "\(request.node)"])
            }
            return answer
        } catch let error as SecurityError {
            return .refused(reason: error.description)
        } catch {
            logger.error("cannot issue a certificate", metadata: ["error": "\(error)"])
            return .refused(reason: "the certificate cannot be issued; the log of the node that was asked says why")
        }
    }

    /// The caller has shown a valid certificate of this member.
    func renew(_ member: String, _ text: String, isWanted: Bool) async -> PeerAnswer {
        do {
            let request = try CertificateRequest(pem: text)
            guard request.node == member else {
                return .refused(reason: "\(member) asks for \(request.node)'s certificate")
            }
            let issued = try await threads.runIfActive { () -> PeerAnswer.Issued? in
                FileManager.default.fileExists(atPath: files.caKey) ? try files.renew(request, isWanted: isWanted) : nil
            }
            // No refusal, which would be logged: members ask all others, again and again where the CA is another tool's.
            guard let issued else { return .tryLater(reason: "it does not have the CA's key") }
            logger.notice("renewed a member's certificate", metadata: ["id": "\(member)"])
            return .certificate(issued)
        } catch {
            logger.warning("cannot renew a member's certificate", metadata: ["id": "\(member)", "error": "\(error)"])
            return .refused(reason: "\(error)")
        }
    }

    private func issue(
        _ request: CertificateRequest, _ secret: [UInt8], members: Set<String>
    ) throws -> PeerAnswer {
        guard FileManager.default.fileExists(atPath: files.caKey) else {
            return .refused(
                reason:
                    "this node does not have the CA's key; join through the node where `wolfscale cert token` was run")
        }
        let authority = try AuthorityFiles(files).load()
        let key = request.keyDigest.hex
        let refusal = try JoinTokenStore(folder: files.tokens).redeem(
            secret: secret, node: request.node, key: key, isMember: members.contains(request.node))
        if let refusal { return .refused(reason: refusal) }
        return .certificate(
            PeerAnswer.Issued(certificate: try authority.issue(request), ca: try AuthorityFiles(files).trusted()))
    }
}
