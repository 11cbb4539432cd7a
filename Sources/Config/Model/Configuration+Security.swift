import APIModel
import ClusterCore
import Foundation
import MariaDBClient
import WANLink

/// The paths of the files for TLS between members.
package struct TLSFiles: Sendable, Equatable {
    package var ca: String
    package var certificate: String
    package var privateKey: String

    /// The CA's key, on the machine where `wolfscale cert init` ran.
    package var caKey: String { folder + "/ca.key" }
    /// The folder with the digests of the join tokens issued on this machine.
    package var tokens: String { folder + "/tokens" }
    /// The folder for certificates issued to other nodes, until an administrator copies them there.
    package var issued: String { folder + "/issued" }
    package var folder: String { URL(fileURLWithPath: ca).deletingLastPathComponent().path }

    package init(folder: String) {
        ca = folder + "/ca.pem"
        certificate = folder + "/node.pem"
        privateKey = folder + "/node.key"
    }
}

extension Configuration.Proxy {
    /// `proxy.database_tls` for the agent's own SQL sessions.
    package var sqlTLS: SQLConfiguration.TLS? {
        switch databaseTLS {
        case .off: nil
        case .required: SQLConfiguration.TLS(authorities: databaseTLSCA, verifiesServer: false)
        case .verify: SQLConfiguration.TLS(authorities: databaseTLSCA, verifiesServer: true)
        }
    }
}

extension Configuration {
    /// The TLS files that `[tls]` names, or by default those in `<data_dir>/tls`.
    package var tlsFiles: TLSFiles {
        var files = TLSFiles(folder: node.dataDirectory + "/tls")
        if let ca = tls.ca { files.ca = ca }
        if let certificate = tls.certificate { files.certificate = certificate }
        if let privateKey = tls.privateKey { files.privateKey = privateKey }
        return files
    }

    /// Whether the members use TLS: there is a shared secret, `[tls]` names the files, or `<data_dir>/tls` has them.
    package var usesTLS: Bool {
        cluster.secretFile != nil || tls.ca != nil || tls.certificate != nil || tls.privateKey != nil
            || FileManager.default.fileExists(atPath: tlsFiles.certificate)
    }

    /// Whether the agent will make this node's first certificate from the shared secret when it starts.
    package var awaitsCertificate: Bool {
        cluster.secretFile != nil && !FileManager.default.fileExists(atPath: tlsFiles.certificate)
    }

    /// The error message if `node.bind_address` is on a network without the required certificates, or nil.
    package var bindingProblem: String? {
        if cluster.autoBootstrap, tls.required, !usesTLS, !hasLog,
            cluster.peers.contains(where: { PeerAddress($0)?.isLoopback == false })
        {
            return "without certificates this node cannot talk to cluster.peers. Make a secret with "
                + "`openssl rand -hex 32`, put it into a file on all hosts, and name that in cluster.secret_file"
        }
        guard tls.required, !usesTLS, let bind = PeerAddress(node.bindAddress), !bind.isLoopback, !bind.isWildcard
        else {
            return nil
        }
        return "without certificates the members would talk unencrypted and unauthenticated on \(bind). Make them with "
            + "`wolfscale cert init` on the first node and `wolfscale join HOST:PORT --token TOKEN` on the others; or bind "
            + "127.0.0.1, or say tls.required = false if that network is trusted. If this member lost its certificate, make a "
            + "token for it with `wolfscale cert token --node \(node.id)` where the CA's key is, and join with that"
    }
}

/// The addresses and TLS settings of the HTTP API.
extension Configuration {
    /// The HTTP API's certificate and key files; nil for plain HTTP.
    package var apiCertificate: (certificate: String, privateKey: String)? {
        if let certificate = api.tlsCertificate, let key = api.tlsPrivateKey { return (certificate, key) }
        return api.tls ? (tlsFiles.certificate, tlsFiles.privateKey) : nil
    }

    /// The Unix socket for commands and members. Nil if the API is disabled or the path is too long.
    package var apiSocket: String? {
        let path = node.dataDirectory + "/run/api.sock"
        return api.enabled && path.utf8.count <= MariaDBPaths.socketBytesMax ? path : nil
    }

    /// The address of a standalone proxy's status API; nil unless `api.bind_address` is set explicitly.
    package var standaloneAPI: PeerAddress? {
        given.contains("api.bind_address") && api.enabled ? PeerAddress(api.bindAddress) : nil
    }

    /// The error message if `api.tls` is on but no certificate exists; otherwise nil.
    package var apiCertificateProblem: String? {
        guard api.tls, api.tlsCertificate == nil, !usesTLS else { return nil }
        return
            "api.tls = true needs a certificate: this node's own (`wolfscale cert init` on the first node, `wolfscale join HOST:PORT "
            + "--token TOKEN` on others), or api.tls_certificate and api.tls_private_key"
    }

    /// A warning if the API is exposed to the network without TLS; otherwise nil.
    var apiExposure: String? {
        guard api.enabled, apiCertificate == nil, let bind = PeerAddress(api.bindAddress), !bind.isLoopback else {
            return nil
        }
        return
            "the HTTP API on \(bind) is not encrypted: whoever can listen there reads tokens and rows. "
            + (usesTLS ? "Set" : "First make certificates with `wolfscale cert init`, then set")
            + " api.tls = true to use this node's certificate, or api.tls_certificate for another one"
    }
}

/// Turns a member's API address (`host:port`, or `https://host:port` with TLS) into a base URL.
package enum APIBaseURL {
    package static func url(_ address: String, tls: Bool = false) -> String {
        address.contains("://") ? address : (tls ? "https://" : "http://") + address
    }
}

extension LeaderAPITarget {
    /// Targets the leader's API, which the membership lists as `host:port`, or as `https://host:port` with `api.tls`.
    package init(_ leader: Member, secret: String) {
        self.init(
            baseURL: APIBaseURL.url(leader.api.isEmpty ? leader.address : leader.api), secret: secret,
            member: leader.number.rawValue)
    }
}
