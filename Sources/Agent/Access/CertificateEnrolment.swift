import ClusterCore
import Config
import Foundation
import Logging
import NIOCore
import NIOPosix
import Replication
import WANLink

/// Issues certificates to joining nodes and renews those of members. Works only on the host that has the CA's key.
struct CertificateEnrolment: Sendable {
    let files: TLSFiles
    let threads: NIOThreadPool
    let logger: Logger

    /// Issues a certificate in exchange for a join token.
    ///
    /// - Parameter members: The current members' IDs. Only a token made for such an ID gets a certificate in its name.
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

    /// Renews the certificate of `member`. The caller must have authenticated as that member.
    func renew(_ member: String, _ text: String, isWanted: Bool) async -> PeerAnswer {
        do {
            let request = try CertificateRequest(pem: text)
            guard request.node == member else {
                return .refused(reason: "\(member) asks for \(request.node)'s certificate")
            }
            let issued = try await threads.runIfActive { () -> PeerAnswer.Issued? in
                FileManager.default.fileExists(atPath: files.caKey) ? try files.renew(request, isWanted: isWanted) : nil
            }
            // A refusal would be logged, and with an external CA all members ask each other repeatedly.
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
