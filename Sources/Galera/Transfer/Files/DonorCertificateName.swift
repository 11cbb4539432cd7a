import Config
import Cryptography

/// The name that a donor is told to expect in the certificate of the agent's listener.
///
/// A donor cancels a request whose name has characters other than letters, digits and `-_.`. So a certificate's common
/// name cannot always be used as it is.
struct DonorCertificateName {
    /// Empty if the certificate has no usable name. A donor that verifies names then expects the listener's host.
    let text: String
    private let commonName: String?

    init(commonName: String?, alternativeNames: [SubjectAltName]) {
        self.commonName = commonName
        let hosts: [String] = alternativeNames.compactMap { if case .dns(let host) = $0 { host } else { nil } }
        let exact: [String] = [commonName].compactMap(\.self) + hosts
        // A wildcard matches any first label.
        let matching: [String] = (hosts + exact).filter { $0.hasPrefix("*.") }.map { "wolfscale" + $0.dropFirst() }
        text = (exact + matching).first { $0.wholeMatch(of: /[A-Za-z0-9._-]+/) != nil } ?? ""
    }

    /// What to do about a donor that does not connect.
    func advice(for settings: Configuration.Galera) -> String {
        guard let path = settings.tlsCertificate else {
            return "If it verifies certificates in state transfers, set galera.tls_certificate"
        }
        guard text.isEmpty else {
            return "If it verifies certificates in state transfers, it must trust the issuer of \(path)"
        }
        return """
            It cannot be asked to verify the common name "\(commonName ?? "")" of \(path). If it verifies names in \
            state transfers, use a certificate with a host name
            """
    }
}
