import Foundation

/// The keys, certificates and scripts that trials name as `$KEYS/…`. All nodes of both sites share them.
struct TrialFiles: Sendable {
    private let certificates: TestCertificates

    var folder: String { certificates.folder }

    init() throws {
        certificates = try TestCertificates(host: "DNS:localhost,IP:127.0.0.1")
        do {
            try certificates.issue("DNS:localhost,IP:127.0.0.1", name: "localhost")
            try Lab.writeScript("#!/bin/sh\n", to: folder + "/notify")
            let script: String = """
                cd "$0"
                for id in 1 2; do echo "$id;$(openssl rand -hex 32)"; done >plain.keys
                openssl rand -hex 32 >keys.password
                openssl enc -aes-256-cbc -md sha1 -pass file:keys.password -in plain.keys -out encrypted.keys
                mkdir authorities && cp ca.pem authorities && openssl rehash authorities
                echo mysql >databases
                echo shop.orders >tables
                printf 'first\\nsecond\\n' >stopwords
                """
            try Lab.run("sh", ["-ec", script, folder])
        } catch {
            remove()
            throw error
        }
    }

    func expand(_ text: String) -> String { text.replacingOccurrences(of: "$KEYS", with: folder) }

    func remove() { certificates.remove() }
}
