import Config
import Foundation
import Platform
import WANLink

/// Files for the agent's user: in a folder that is made if need be, never in the place of others unless that is said.
package struct CertificateFolder {
    let path: String

    /// Makes the folder, readable for its owner only, and gives it to whom the folder above belongs.
    package init(_ path: String) throws(CommandFailure) {
        self.path = path
        let manager = FileManager.default
        var missing: [URL] = []
        var url = URL(fileURLWithPath: path)
        while !manager.fileExists(atPath: url.path), url.path != "/" {
            missing.append(url)
            url.deleteLastPathComponent()
        }
        for folder in missing.reversed() {
            try DurableFile.makeDirectory(folder.path)
            DurableFile.giveToOwnerOfFolder(folder.path)
        }
    }

    /// Throws when one of the files is there already.
    package static func requireFree(_ paths: [String], remedy: String) throws(CommandFailure) {
        let existing = paths.filter { FileManager.default.fileExists(atPath: $0) }
        guard existing.isEmpty else { throw CommandFailure("\(existing.joined(separator: ", ")) exists; \(remedy)") }
    }

    package func write(_ text: String, to path: String, isPrivate: Bool, replacing: Bool) throws(CommandFailure) {
        try DurableFile.write(text, to: path, mode: isPrivate ? 0o600 : 0o644, replacing: replacing)
        DurableFile.giveToOwnerOfFolder(path)
        print("wrote \(path)")
    }
}

extension CommandFailure {
    package init(_ error: SecurityError) { self.init(error.description) }
}

/// The host names in a node's certificate. They are for clients and other tools; members verify only the node ID.
package enum CertificateHosts {
    /// The configured host, and all names of the present certificate: clients may use any of them.
    package static func own(_ configuration: Configuration, adding added: [String] = []) -> [String] {
        let text = FileManager.default.contents(atPath: configuration.tlsFiles.certificate) ?? Data()
        let present = try? CertificateDetails.all(inPEM: String(decoding: text, as: UTF8.self)).first {
            !$0.isAuthority
        }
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

/// Reads the CA's key and certificates on this machine.
package struct AuthorityFiles {
    let files: TLSFiles

    package init(_ files: TLSFiles) { self.files = files }

    package func load() throws(CommandFailure) -> CertificateAuthority {
        let key: String
        do { key = try String(contentsOfFile: files.caKey, encoding: .utf8) } catch {
            throw CommandFailure(
                "the CA's key \(files.caKey) cannot be read (\(error.localizedDescription)): run this on the node where "
                    + "`wolfscale cert init` was run, as the agent's user or root")
        }
        do { return try CertificateAuthority(certificatePEM: try trusted(), keyPEM: key) } catch let error
            as SecurityError
        {
            throw CommandFailure("\(files.caKey): \(error)")
        } catch let error as CommandFailure { throw error } catch { throw CommandFailure("\(error)") }
    }

    /// The trusted CA certificates: the content of `ca.pem`.
    package func trusted() throws(CommandFailure) -> String {
        do { return try String(contentsOfFile: files.ca, encoding: .utf8) } catch {
            throw CommandFailure("\(files.ca) cannot be read (\(error.localizedDescription))")
        }
    }
}
