/// The rules for `relay.tls` and the settings that belong to it.
extension ConfigurationRules {
    /// A bridge that encrypts its connections to the Galera nodes also encrypts theirs to the relay.
    static func settleRelayTLS(_ configuration: inout Configuration) {
        guard configuration.replication.mode == .async, !configuration.given.contains("relay.tls"),
            configuration.proxy.databaseTLS != .off
        else { return }
        configuration.relay.tls = .required
    }

    static func relayTLS(_ configuration: Configuration) -> [Violation] {
        let relay = configuration.relay
        let files = [
            "relay.tls_ca": relay.tlsCA, "relay.tls_certificate": relay.tlsCertificate,
            "relay.tls_private_key": relay.tlsPrivateKey,
        ]
        guard relay.tls != .off else {
            return files.compactMapValues { $0 }.keys.sorted().map {
                Violation(key: $0, message: "\($0) is of use with relay.tls = \"required\" or \"verify\" only")
            }
        }
        guard configuration.replication.mode == .async else {
            return [Violation(key: "relay.tls", message: "relay.tls is for Galera bridges only; remove it")]
        }
        if (relay.tlsCertificate == nil) != (relay.tlsPrivateKey == nil) {
            return [
                Violation(
                    key: relay.tlsCertificate == nil ? "relay.tls_private_key" : "relay.tls_certificate",
                    message: "relay.tls_certificate and relay.tls_private_key go together: give both, or neither")
            ]
        }
        guard relay.tlsCertificate == nil, relay.tls == .verify || relay.tlsCA != nil else { return [] }
        return [
            Violation(
                key: relay.tlsCA == nil ? "relay.tls" : "relay.tls_ca",
                message:
                    "the Galera nodes cannot verify a certificate that the agent makes; set relay.tls_certificate and "
                    + "relay.tls_private_key")
        ]
    }
}
