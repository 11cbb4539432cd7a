import Config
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
        let material: TLSMaterial
        // If the staged key does not match, the certificate is still the old one.
        do throws(SecurityError) { material = try TLSMaterial(renewed) } catch { return nil }
        try files.takeNextPrivateKey()
        return material
    }

    private static func text(_ path: String, _ key: String) throws(AgentError) -> String {
        do { return String(decoding: try Data(contentsOf: URL(filePath: path)), as: UTF8.self) } catch {
            throw AgentError(
                "\(key): \(path) cannot be read (\(error.localizedDescription)). `wolfscale cert show` says what is there; "
                    + "the files must belong to the user that runs the agent")
        }
    }
}
