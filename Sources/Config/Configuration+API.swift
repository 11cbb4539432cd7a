import APIModel
import ClusterCore
import WANLink

/// The addresses and TLS settings of the HTTP API.
extension Configuration {
    /// The HTTP API's certificate and key files; nil for plain HTTP.
    package var apiCertificate: (certificate: String, privateKey: String)? {
        if let certificate = api.tlsCertificate, let key = api.tlsPrivateKey { return (certificate, key) }
        return api.tls ? (tlsFiles.certificate, tlsFiles.privateKey) : nil
    }

    /// The API's Unix socket, for commands and members. Nil if the API is disabled, or the path is too long for a
    /// socket.
    package var apiSocket: String? {
        let path = node.dataDirectory + "/run/api.sock"
        return api.enabled && path.utf8.count < 104 ? path : nil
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
package enum APIAddress {
    package static func url(_ address: String, tls: Bool = false) -> String {
        address.contains("://") ? address : (tls ? "https://" : "http://") + address
    }
}

extension ForwardTarget {
    /// Targets the leader's API, which the membership lists as `host:port`, or as `https://host:port` with `api.tls`.
    package init(_ leader: Member, secret: String) {
        self.init(
            baseURL: APIAddress.url(leader.api.isEmpty ? leader.address : leader.api), secret: secret,
            member: leader.number.rawValue)
    }
}
