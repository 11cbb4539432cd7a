import APIModel
import AccessControl
import Config
import Foundation
import Platform
import WANLink

/// Creates the certificates and join tokens in an agent's data directory.
enum CertificateFiles {
    /// Writes a PEM file for the agent's user, and creates its folder if necessary.
    static func write(
        _ text: String, to path: String, mode: mode_t, replacing: Bool, say: (String) -> Void = { print($0) }
    ) throws {
        try DurableFile.makeDirectoryInheritingOwner(DurableFile.parent(of: path))
        try DurableFile.write(text, to: path, mode: mode, replacing: replacing)
        DurableFile.giveToOwnerOfFolder(path)
        say("wrote \(path)")
    }

    static func write(
        _ node: (certificatePEM: String, keyPEM: String), to files: TLSFiles, replacing: Bool,
        say: (String) -> Void = { print($0) }
    ) throws {
        try write(node.keyPEM, to: files.privateKey, mode: 0o600, replacing: replacing, say: say)
        try write(node.certificatePEM, to: files.certificate, mode: 0o644, replacing: replacing, say: say)
    }

    /// Creates the CA, and this node's certificate. That is written last, because it marks the files as complete.
    static func createAuthority(
        _ configuration: Configuration, days: Int = CertificateAuthority.nodeDays, replacing: Bool,
        say: (String) -> Void
    ) throws {
        let files: TLSFiles = configuration.tlsFiles
        let authority = try CertificateAuthority.make(cluster: configuration.cluster.name ?? "")
        let node = try authority.issue(
            node: configuration.node.id, hosts: CertificateHosts.own(configuration), days: days)
        try write(authority.keyPEM, to: files.caKey, mode: 0o600, replacing: replacing, say: say)
        try write(authority.certificatePEM, to: files.ca, mode: 0o644, replacing: replacing, say: say)
        try write(node, to: files, replacing: replacing, say: say)
    }

    /// Makes a token that has this node's address.
    static func issueToken(_ configuration: Configuration, expires: Date, node: String?) throws -> JoinToken {
        let files = configuration.tlsFiles
        _ = try files.loadAuthority()
        guard let pinned = try TLSLoader.load(files, node: configuration.node.id).ownAuthority else {
            throw CLIError(
                """
                the certificate \(files.certificate) is not signed by a CA of \(files.ca) itself, so a token cannot \
                identify the CA. Check both with `wolfscale cert show`, or make the new node's certificate with \
                `wolfscale cert issue`
                """)
        }
        var token: JoinToken = JoinToken(authority: pinned.fingerprint)
        try JoinTokenStore(folder: files.tokens).add(token, expires: expires, node: node)
        token.address = configuration.advertisedAddress(port: PeerAddress(configuration.node.bindAddress)?.port ?? 7654)
        return token
    }
}
