import ClusterCore
import Config
import Foundation
import Logging
import NIOCore
import Platform
import Replication
import WANLink

/// Obtains this node's first certificate from the member that issued its join token. The private key is generated
/// locally and never leaves this machine.
package struct CertificateEnrolmentClient {
    private let configuration: Configuration
    private let clock: any NodeClock
    private let logger: Logger

    /// How long enrolment is retried. An agent needs a moment to notice a newly created join token.
    private static let retryPeriod = Duration.seconds(10)
    private static let retryDelay = Duration.milliseconds(500)
    private static let requestTimeout = Duration.seconds(15)
    /// Reading the sizes of very many tables takes this long.
    private static let surveyTimeout: Duration = .seconds(130)

    package init(configuration: Configuration, clock: any NodeClock, logger: Logger) {
        self.configuration = configuration
        self.clock = clock
        self.logger = logger
    }

    private var files: TLSFiles { configuration.tlsFiles }

    package func run(through address: String, token: JoinToken) async throws {
        guard !configuration.usesTLS || !FileManager.default.fileExists(atPath: files.certificate) else {
            return logger.info(
                "this node has a certificate already, the token is not used", metadata: ["file": "\(files.certificate)"]
            )
        }
        let key = try ownKey()
        let hosts = CertificateHosts.own(configuration)
        let id = configuration.node.id
        let enrolment = PeerRequest.Enrolment(
            secret: token.secret, request: try NodeCSR.make(node: id, hosts: hosts, keyPEM: key))
        guard case .certificate(let issued) = try await ask(enrolment, address, token) else {
            throw Self.unexpectedAnswer(from: address)
        }
        let texts = TLSMaterial.PEMContents(ca: issued.ca, certificate: issued.certificate, privateKey: key)
        do {
            if let problem = try TLSMaterial(texts).problem(node: id, now: clock.date) { throw problem }
        } catch { throw AgentError("\(address) gave a certificate that this node cannot use: \(error)") }
        // The certificate is written last, because its presence marks the enrolment as complete.
        for (text, path) in [(issued.ca, files.ca), (issued.certificate, files.certificate)] {
            try DurableFile.makeDirectoryInheritingOwner(DurableFile.parent(of: path))
            try DurableFile.write(text, to: path, mode: 0o644)
        }
        logger.notice("this node has its certificate", metadata: ["file": "\(files.certificate)"])
    }

    /// Asks the member that issued the token to describe its bridge. The token stays unused.
    package func invitation(at address: String, token: JoinToken) async throws -> BridgeInvitation {
        var preview: PeerRequest.Enrolment = PeerRequest.Enrolment(secret: token.secret, request: "")
        preview.isPreview = true
        guard case .invitation(let invitation) = try await ask(preview, address, token, timeout: Self.surveyTimeout)
        else { throw Self.unexpectedAnswer(from: address) }
        return invitation
    }

    private static func unexpectedAnswer(from address: String) -> AgentError {
        AgentError("\(address) sent an unexpected answer to the token; run the same release on both hosts")
    }

    /// Returns the private key from an interrupted enrolment, or generates one.
    private func ownKey() throws -> String {
        if let key = FileManager.default.text(atPath: files.privateKey) { return key }
        let key = NodeCSR.makeKey()
        try DurableFile.makeDirectoryInheritingOwner(DurableFile.parent(of: files.privateKey))
        try DurableFile.write(key, to: files.privateKey, mode: 0o600, replacing: false)
        return key
    }

    private func ask(
        _ enrolment: PeerRequest.Enrolment, _ address: String, _ token: JoinToken, timeout: Duration = requestTimeout
    ) async throws -> PeerAnswer {
        let payload = try ByteBuffer(json: PeerRequest.enrol(enrolment))
        let deadline = clock.now + Self.retryPeriod
        while true {
            do {
                let answer = try await CertificatePinnedRequest.send(
                    payload, to: address, authority: token.authority, timeout: timeout,
                    on: NodeLoop.eventLoop
                ).get()
                let decoded: PeerAnswer = try answer.decodeJSON(PeerAnswer.self)
                if case .refused(let reason) = decoded { throw AgentError("\(address) refuses: \(reason)") }
                if case .tryLater(let reason) = decoded { throw AgentError("\(address): \(reason)") }
                return decoded
            } catch let error as PeerNetworkError {
                guard error.code != .refused, clock.now < deadline else {
                    let failure: String =
                        enrolment.isPreview == true ? "does not take the token" : "gave no certificate"
                    throw AgentError("\(address) \(failure): \(error)")
                }
            }
            try await clock.sleep(for: Self.retryDelay)
        }
    }
}
