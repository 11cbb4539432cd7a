import Config
import Foundation
import Platform
import WANLink

/// Reads the files for TLS and says which of them is wrong, and how to fix it.
package enum TLSLoader {
    /// What can be used by the node `node` at `now`.
    package static func load(_ files: TLSFiles, node: String, now: Date = Date()) throws(AgentError) -> TLSMaterial {
        let material = try read(files)
        if let problem = material.problem(node: node, now: now) {
            throw AgentError("tls.certificate (\(files.certificate)): \(problem)")
        }
        return material
    }

    /// Without looking at name and validity.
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

    /// An agent that ended while it replaced its key has left the new one beside the old one.
    private static func finishRenewal(_ files: TLSFiles, _ texts: TLSMaterial.PEMContents) throws(AgentError)
        -> TLSMaterial?
    {
        guard FileManager.default.fileExists(atPath: files.nextPrivateKey) else { return nil }
        var renewed = texts
        renewed.privateKey = try text(files.nextPrivateKey, "tls.private_key")
        let material: TLSMaterial
        // If they do not fit, the certificate is still the old one.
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
