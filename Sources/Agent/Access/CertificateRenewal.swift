import Config
import Foundation
import Logging
import NIOCore
import NIOPosix
import Platform
import Replication
import WANLink

/// Renews this node's certificate through the member that has the CA's key.
struct CertificateRenewal: Sendable {
    let configuration: Configuration
    let members: MemberClient
    let threads: NIOThreadPool

    /// Whether the certificate is in the last third of its lifetime, which leaves months to retry a renewal.
    ///
    /// Never during a CA rotation, because some members may not trust the new CA yet.
    static func isDue(_ material: TLSMaterial, now: Date) -> Bool {
        let certificate = material.certificate
        let life = certificate.notAfter.timeIntervalSince(certificate.notBefore)
        return material.authorities.count == 1 && certificate.notAfter.timeIntervalSince(now) < life / 3
    }

    /// Obtains a new certificate and writes its files, which the agent reloads within a second.
    ///
    /// - Parameter addresses: The peer addresses of the other members.
    /// - Parameter isWanted: Whether an administrator requested the renewal.
    /// - Parameter makesKey: Whether to replace the private key too, because it is compromised.
    func run(asking addresses: [String], isWanted: Bool, makesKey: Bool) async throws(AgentError) -> TLSMaterial {
        let (files, id) = (configuration.tlsFiles, configuration.node.id)
        do {
            let key = try await threads.runIfActive {
                try makesKey ? CertificateRequest.makeKey() : String(contentsOfFile: files.privateKey, encoding: .utf8)
            }
            let request = try CertificateRequest.make(
                node: id, hosts: CertificateHosts.own(configuration), keyPEM: key)
            let issued = try await issue(request, asking: addresses, isWanted: isWanted)
            let material = try TLSMaterial(
                TLSMaterial.PEMContents(ca: issued.ca, certificate: issued.certificate, privateKey: key))
            if let problem = material.problem(node: id, now: Date()) { throw problem }
            try await threads.runIfActive { try put(issued, makesKey ? key : nil, files) }
            return material
        } catch let error as AgentError { throw error } catch { throw AgentError("\(error)") }
    }

    private func issue(
        _ request: String, asking addresses: [String], isWanted: Bool
    ) async throws -> PeerAnswer.Issued {
        let files = configuration.tlsFiles
        if FileManager.default.fileExists(atPath: files.caKey) {
            return try await threads.runIfActive {
                try files.renew(try CertificateRequest(pem: request), isWanted: isWanted)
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
        throw AgentError("no member gives a certificate (\(reasons.joined(separator: "; ")))")
    }

    /// Writes the renewed files. A new key is staged beside the old one until the certificate is written, so that a
    /// matching pair exists after a crash at any point.
    private func put(_ issued: PeerAnswer.Issued, _ key: String?, _ files: TLSFiles) throws {
        if let key { try DurableFile.write(key, to: files.nextPrivateKey, mode: 0o600, replacing: true) }
        if try String(contentsOfFile: files.ca, encoding: .utf8) != issued.ca {
            try DurableFile.write(issued.ca, to: files.ca, mode: 0o644, replacing: true)
        }
        try DurableFile.write(issued.certificate, to: files.certificate, mode: 0o644, replacing: true)
        if key != nil { try files.takeNextPrivateKey() }
    }
}

extension TLSFiles {
    var nextPrivateKey: String { privateKey + ".next" }

    func takeNextPrivateKey() throws(AgentError) {
        do { try DurableFile.move(nextPrivateKey, to: privateKey) } catch { throw AgentError("\(error)") }
    }

    /// Signs a member's certificate request. Needs the CA's key on this host.
    func renew(_ request: CertificateRequest, isWanted: Bool) throws -> PeerAnswer.Issued {
        let authority = try AuthorityFiles(self).load()
        let trusted = try AuthorityFiles(self).trusted()
        // During a CA rotation, two hosts may have a CA key. Only the new CA may sign.
        let authorities = try CertificateDetails.all(inPEM: trusted)
        guard authorities.first == authority.details else {
            throw AgentError("its CA is being replaced by another host's")
        }
        guard isWanted || authorities.count == 1 else { throw AgentError("the CA is being replaced") }
        return PeerAnswer.Issued(certificate: try authority.issue(request), ca: trusted)
    }
}
