import APIModel
import Cryptography
import Foundation
import HTTPTypes
import LabSupport
import NIOCore
import NIOHTTP1
import NIOPosix
import TLS
import Testing

@testable import API

@Suite("The API with TLS") struct TLSServiceTests {
    @Test("A client that believes the authority gets in, another one and plain HTTP do not; a new certificate is taken")
    func serverAndTrust() async throws {
        let files = try TestCertificates()
        defer { files.remove() }
        let security = try ServerCertificate(certificate: files.certificate, privateKey: files.key)
        let (ca, system) = (try APITrustStore(.file(files.ca)), try APITrustStore(.system))
        var configuration = HTTPAPIConfiguration(port: 0)
        configuration.security = security
        try await withService(configuration, FakeCluster()) { port in
            #expect(try await get("https://localhost:\(port)/health", ca) == 200)
            await #expect(throws: (any Error).self) { try await get("https://localhost:\(port)/health", system) }
            await #expect(throws: (any Error).self) {
                try await get("http://localhost:\(port)/health", nil)
            }
            // The certificate names localhost and no address.
            await #expect(throws: (any Error).self) { try await get("https://127.0.0.1:\(port)/health", ca) }
            #expect(try await get("https://127.0.0.1:\(port)/health", try APITrustStore(.cluster(files.ca))) == 200)
            #expect(try await get("https://127.0.0.1:\(port)/health", try APITrustStore(.here(files.ca))) == 200)

            try files.issue("IP:127.0.0.1")
            try security.reload()
            #expect(try await get("https://127.0.0.1:\(port)/health", ca) == 200)
            // A key that belongs to another certificate is refused, and what was there goes on.
            try Lab.run("openssl", ["genpkey", "-algorithm", "ED25519", "-out", files.key])
            #expect(throws: CertificateError.self) {
                try security.reload()
            }
            #expect(try await get("https://127.0.0.1:\(port)/health", ca) == 200)
        }
    }

    @Test("TLS 1.1 is refused")
    func oldVersions() async throws {
        let files = try TestCertificates()
        defer { files.remove() }
        var configuration = HTTPAPIConfiguration(port: 0)
        configuration.security = try ServerCertificate(certificate: files.certificate, privateKey: files.key)
        let ca = files.ca
        try await withService(configuration, FakeCluster()) { port in
            func get(upTo version: String) async throws -> String {
                // Debian's default security level would keep the client from offering the old versions.
                try await MariaDBServer.run([
                    "curl", "-sS", "-o", "/dev/null", "-w", "%{http_code}", "--cacert", ca, "--tlsv1.0", "--tls-max",
                    version, "--ciphers", "DEFAULT@SECLEVEL=0", "https://localhost:\(port)/health",
                ])
            }
            let refusal = await #expect(throws: MariaDBServerError.self) { try await get(upTo: "1.1") }
            #expect(refusal?.description.contains("alert protocol version") == true)
            let status = try await get(upTo: "1.2")
            #expect(status == "200")
        }
    }

    @Test("A follower passes requests on by https, to a leader whom it believes only")
    func forwarding() async throws {
        let files = try TestCertificates(host: "URI:wolfscale:node:a")
        defer { files.remove() }
        let secret = "what the members share"
        var leading = HTTPAPIConfiguration(port: 0, clusterSecret: StaticAPIToken(secret))
        leading.security = try ServerCertificate(certificate: files.certificate, privateKey: files.key)
        let ca = files.ca
        try await withService(leading, FakeCluster()) { leader in
            let target = LeaderAPITarget(baseURL: "https://127.0.0.1:\(leader)", secret: secret)
            for (roots, status) in [(APITrustStore.Roots.cluster(ca), 200), (.file(ca), 503), (.system, 503)] {
                var following = HTTPAPIConfiguration(port: 0)
                following.trust = try APITrustStore(roots)
                let refusing = FakeAdministration(failure: .notLeader(target))
                try await withAPI(following, administration: refusing) { client in
                    let answer = try await client.post("/cluster/switchover", "{}")
                    #expect(answer.status.code == status, "\(roots): \(answer.text)")
                    #expect(status == 200 || answer.text.contains("Nothing was executed"))
                }
            }
        }
    }

    @Test("Files that are not there or no certificates are named")
    func badFiles() throws {
        let missing = #expect(throws: CertificateError.self) {
            try ServerCertificate(certificate: "/nowhere/api.pem", privateKey: "/nowhere/api.key")
        }
        #expect(missing?.description.contains("/nowhere/api.pem") == true)
        #expect(throws: CertificateError.self) { try APITrustStore(.file("/etc/hostname")) }
    }

    private func get(_ url: String, _ trust: APITrustStore?) async throws -> Int {
        let caller = AgentHTTPClient(trust: trust, connectTimeout: .seconds(60))
        let request = AgentHTTPClient.Request("GET", "/health", headers: [:])
        return Int(
            try await caller.call(request, at: .url(url), timeout: .seconds(60), bytesMax: 1 << 20).head.status.code)
    }
}
