import ClusterCore
import Cryptography
import FoundationEssentials

/// Finds the node id in a certificate: the alternative name `wolfscale:node:ID`, or for certificates from other tools,
/// the only common name or else the first DNS name.
enum CertificateName {
    static let uriPrefix = "wolfscale:node:"

    /// The node id in `certificate`; nil if it names no node or several.
    static func of(_ certificate: Certificate) -> String? {
        let uris = certificate.alternativeNames.compactMap { name -> String? in
            guard case .uri(let uri) = name, uri.hasPrefix(uriPrefix) else { return nil }
            return String(uri.dropFirst(uriPrefix.count))
        }
        if uris.count > 1 { return nil }
        let hosts = certificate.alternativeNames.compactMap { if case .dns(let host) = $0 { host } else { nil } }
        let name = uris.first ?? certificate.commonName ?? hosts.first
        return name.flatMap { isNodeID($0) ? $0 : nil }
    }

    /// Whether `id` is a valid `node.id`: 1 to 64 letters, digits, hyphens, underscores and dots.
    static func isNodeID(_ id: String) -> Bool {
        id.utf8.count <= 64 && !id.isEmpty && id != "." && id != ".."
            && id.utf8.allSatisfy { byte in
                switch byte {
                case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"),
                    UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "-"), UInt8(ascii: "_"), UInt8(ascii: "."):
                    true
                default: false
                }
            }
    }

    /// The alternative names of a node's certificate: the node, and the hosts it is dialled at.
    ///
    /// - Parameter hosts: host names and addresses; what is neither is left out.
    static func alternatives(node: String, hosts: [String]) -> [AlternativeName] {
        [.uri(uriPrefix + node)] + hosts.compactMap(general)
    }

    static func general(_ host: String) -> AlternativeName? {
        if let bytes = SocketAddressBytes.parse(host) { return .address(bytes) }
        let labels = host.trimmingPrefix("*.").split(separator: ".")
        let isName = !labels.isEmpty && labels.allSatisfy { isNodeID(String($0)) } && host.utf8.count <= 253
        return isName ? .dns(host) : nil
    }

    /// Formats a subject alternative name for display.
    static func text(_ name: AlternativeName) -> String {
        switch name {
        case .dns(let host): host
        case .address(let bytes): SocketAddressBytes.text(bytes) ?? bytes.hex
        case .uri(let uri): uri
        }
    }
}
