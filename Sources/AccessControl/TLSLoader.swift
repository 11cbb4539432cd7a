import Config
import Cryptography
import Foundation
import Platform
import WANLink

/// Loads a member's TLS files. Errors name the faulty file and the remedy.
package enum TLSLoader {
    /// Loads the TLS files, and checks that the certificate is valid for `node` at `now`.
    package static func load(_ files: TLSFiles, node: String, now: Date = Date()) throws(AgentError) -> TLSMaterial {
        let material = try read(files)
        if let problem = material.problem(node: node, now: now) {
            throw AgentError("tls.certificate (\(files.certificate)): \(problem)")
        }
        return material
    }

    /// Loads the TLS files without checking the certificate's name or validity period.
    static func read(_ files: TLSFiles) throws(AgentError) -> TLSMaterial {
        let texts = TLSMaterial.PEMContents(
            ca: try text(files.ca, "tls.ca"), certificate: try text(files.certificate, "tls.certificate"),
            privateKey: try text(files.privateKey, "tls.private_key"))
        var part = TLSMaterial.FileKind.ca
        if let material = try finishRenewal(files, texts) { return material }
        do { return try TLSMaterial(texts) { part = $0 } } catch {
            let (key, path) =
                switch part {
                case .ca: ("tls.ca", files.ca)
                case .certificate: ("tls.certificate", files.certificate)
                case .privateKey: ("tls.private_key", files.privateKey)
                }
            throw AgentError("\(key) (\(path)): \(error)")
        }
    }

    /// Completes a key replacement that a crash interrupted, which left the new key staged beside the old one.
    private static func finishRenewal(_ files: TLSFiles, _ texts: TLSMaterial.PEMContents) throws(AgentError)
        -> TLSMaterial?
    {
        guard FileManager.default.fileExists(atPath: files.nextPrivateKey) else { return nil }
        var renewed = texts
        renewed.privateKey = try text(files.nextPrivateKey, "tls.private_key")
        // If the staged key does not match, the certificate is still the old one.
        guard let material = try? TLSMaterial(renewed) else { return nil }
        try files.takeNextPrivateKey()
        return material
    }

    private static func text(_ path: String, _ key: String) throws(AgentError) -> String {
        do { return String(decoding: try Data(contentsOf: URL(filePath: path)), as: UTF8.self) } catch {
            throw AgentError(
                "\(key): \(path) cannot be read (\(error.readableReason)). `wolfscale cert show` says what is there; "
                    + "the files must belong to the user that runs the agent")
        }
    }
}

/// The host names in a node's certificate. They are for clients and other tools; members verify only the node ID.
package enum CertificateHosts {
    /// The configured host, and all names of the present certificate: clients may use any of them.
    package static func own(_ configuration: Configuration, adding added: [String] = []) -> [String] {
        let text = FileManager.default.text(atPath: configuration.tlsFiles.certificate) ?? ""
        let present = try? CertificateDetails.all(inPEM: text).first { !$0.isAuthority }
        var seen: Set<String> = []
        return ((present?.hosts ?? []) + added + configured(configuration)).filter { seen.insert($0).inserted }
    }

    private static func configured(_ configuration: Configuration) -> [String] {
        if let advertised = configuration.node.advertiseAddress.flatMap({ PeerAddress($0) }) {
            return [advertised.host]
        }
        guard let bind = PeerAddress(configuration.node.bindAddress) else { return [] }
        return [bind.isWildcard ? ProcessInfo.processInfo.hostName : bind.host]
    }
}

extension TLSFiles {
    /// Loads the CA, whose key must be on this machine.
    package func loadAuthority() throws(CLIError) -> CertificateAuthority {
        let key: String
        do { key = try String(contentsOfFile: caKey, encoding: .utf8) } catch {
            throw CLIError(
                "the CA's key \(caKey) cannot be read (\(error.readableReason)): run this on the node where "
                    + "`wolfscale cert init` was run, as the agent's user or root")
        }
        let certificates = try trustedAuthorities()
        do { return try CertificateAuthority(certificatePEM: certificates, keyPEM: key) } catch {
            throw CLIError("\(caKey): \(error)")
        }
    }

    /// The trusted CA certificates: the content of `ca.pem`.
    package func trustedAuthorities() throws(CLIError) -> String {
        do { return try String(contentsOfFile: ca, encoding: .utf8) } catch {
            throw CLIError(
                """
                \(ca) cannot be read (\(error.readableReason)); check tls.ca, and run this as the agent's user \
                or root
                """)
        }
    }
}

package enum CertificateExpiryWarning {
    static let warningDays = 30

    /// The expiry warning for a member's certificate or CA, with the remedy; nil if none is due.
    ///
    /// - Parameter failure: Why automatic renewal failed.
    package static func warning(_ material: TLSMaterial, now: Date, failure: String? = nil) -> String? {
        if let warning = warning(material.intermediates, of: "tls.certificate", now: now) { return warning }
        let own = material.certificate.daysLeft(at: now)
        let authority = material.authorities.map { $0.daysLeft(at: now) }.max() ?? 0
        if authority < warningDays, authority <= own {
            return "the cluster's CA \(expiryText(authority)): replace it with `wolfscale cert init --rotate`"
        }
        // Warn only in the last quarter of the certificate's lifetime. Automatic renewal starts before that.
        let certificate = material.certificate
        let life = certificate.notAfter.timeIntervalSince(certificate.notBefore)
        guard own < warningDays, certificate.notAfter.timeIntervalSince(now) < life / 4 else { return nil }
        let name = material.certificate.name ?? "NODE"
        let reason = failure.map { ", and could not be renewed (\($0))" } ?? ""
        return
            "the certificate of this node \(expiryText(own))\(reason): make a new one with `wolfscale cert issue \(name)` where the "
            + "CA's key is, and put it in the place of the old one"
    }

    /// The expiry warning for certificates that the agent cannot renew. A short-lived one is reported only in the last
    /// quarter of its lifetime.
    static func warning(_ chain: [Certificate], of setting: String, now: Date) -> String? {
        for certificate in chain.sorted(by: { $0.notAfter < $1.notAfter }) {
            let left = certificate.notAfter.timeIntervalSince(now)
            let life = certificate.notAfter.timeIntervalSince(certificate.notBefore)
            guard left < min(Double(warningDays) * 86_400, life / 4) else { continue }
            return "the certificate \"\(certificate.subject)\" of \(setting) \(left < 0 ? "expired" : "expires") at "
                + "\(certificate.notAfter.formatted(.iso8601)): replace the file; no restart is needed"
        }
        return nil
    }

    private static func expiryText(_ days: Int) -> String {
        days < 0
            ? "has expired" : days == 0 ? "expires within a day" : "expires in \(days) \(days == 1 ? "day" : "days")"
    }
}
