import APIModel
import ClusterCore
import WANLink

/// How the HTTP API is reached and how its clients know it.
extension Configuration {
    /// The files of the API's TLS; nil for plain HTTP.
    package var apiCertificate: (certificate: String, privateKey: String)? {
        if let certificate = api.tlsCertificate, let key = api.tlsPrivateKey { return (certificate, key) }
        return api.tls ? (tlsFiles.certificate, tlsFiles.privateKey) : nil
    }

    /// Where commands and members reach the API. Nil without one, or if the path is longer than that of a socket may be.
    package var apiSocket: String? {
        let path = node.dataDirectory + "/run/api.sock"
        return api.enabled && path.utf8.count < 104 ? path : nil
    }

    /// Where a standalone proxy tells of itself; nil unless it was told to: nothing else of it listens by HTTP.
    package var standaloneAPI: PeerAddress? {
        given.contains("api.bind_address") && api.enabled ? PeerAddress(api.bindAddress) : nil
    }

    /// Why the API can't speak TLS as it should; nil when there is a certificate, or none is wanted.
    package var apiCertificateProblem: String? {
        guard api.tls, api.tlsCertificate == nil, !usesTLS else { return nil }
        return
            "api.tls = true needs a certificate: this node's own (`wolfscale cert init` on the first node, `wolfscale join HOST:PORT "
            + "--token TOKEN` on others), or api.tls_certificate and api.tls_private_key"
    }

    /// What to say where the API can be overheard; nil when it can't.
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

/// The base of an API's URLs, from how a member names it: `host:port`, or `https://host:port` when it speaks TLS.
package enum APIAddress {
    package static func url(_ address: String, tls: Bool = false) -> String {
        address.contains("://") ? address : (tls ? "https://" : "http://") + address
    }
}

extension ForwardTarget {
    /// - Parameter leader: Its API stands in the membership as `host:port`, or `https://host:port` with `api.tls`.
    package init(_ leader: Member, secret: String) {
        self.init(
            baseURL: APIAddress.url(leader.api.isEmpty ? leader.address : leader.api), secret: secret,
            member: leader.number.rawValue)
    }
}
