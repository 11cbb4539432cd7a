import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Testing

extension LabTests {
    @Suite struct CertificateReloadTests {
        /// The certificate that a listener shows, as text.
        private func shown(port: Int, isMySQL: Bool) throws -> String {
            let client =
                "openssl s_client -connect 127.0.0.1:\(port) \(isMySQL ? "-starttls mysql" : "") </dev/null 2>/dev/null"
            return try Lab.run("sh", ["-c", client + " | openssl x509 -noout -text"]).output
        }

        @Test func aRenewalKeepsAllNames() throws {
            try LabTests.withCluster("names", nodes: 2, tls: true) { cluster in
                let names = [
                    "db.example.com", "*.db.example.com", String(repeating: "long.", count: 15) + "example.com",
                    "10.1.2.3",
                ]
                for node in cluster.nodes {
                    let folder = node.dataDirectory + "/tls"
                    let issue = ["cert", "issue", node.id, "--force", "--out", folder]
                    try cluster.command(cluster.nodes[0], issue + names.flatMap { ["--address", $0] })
                    try cluster.command(node, ["cert", "renew"])
                    let text = try Lab.run("openssl", ["x509", "-noout", "-text", "-in", folder + "/node.pem"]).output
                    #expect((names + [node.host]).allSatisfy { text.contains(":" + $0) }, "\(text)")
                }
            }
        }

        /// The members trust only the issuing CA. The files have the chain in reverse, and are renewed by redirecting links.
        @Test func allListenersOfABridgeTakeTheCertificatesOfACompany() throws {
            let pki = try CompanyPKI()
            let relayPort = try FreePort.take()
            let files = ["tls_certificate = \"listener.pem\"", "tls_private_key = \"own.key\""]
            let settings = [
                "tls": [
                    "ca = \"\(pki.folder)/issuing.pem\"", "certificate = \"own.pem\"", "private_key = \"own.key\"",
                ],
                "api": files, "proxy": ["enabled = true"] + files, "relay": ["tls = \"required\""] + files,
            ]
            let lab = try BridgeLab(name: "pki", nodes: 1, settings: settings, timeouts: GaleraCluster.patient)
            try BridgeTests.run(lab) {
                let agent = lab.agentA
                agent.prefix = ["env", "WOLFSCALE_RELAY_BIND_ADDRESS=127.0.0.1:\(relayPort)"]
                for agent in lab.agents { symlink("own.pem", agent.folder + "/listener.pem") }
                let validate = ["validate", "--config", agent.configuration]
                try pki.issue(for: agent, name: "web", usage: "serverAuth")
                #expect(try Lab.run(Lab.agent, validate, expecting: 1).output.contains("serverAuth and clientAuth"))
                for agent in lab.agents {
                    try pki.issue(for: agent, name: "first")
                    agent.apiAuthority = pki.folder + "/root.pem"
                }
                try lab.start()
                func requireEverywhere(_ name: String) throws {
                    for (port, isMySQL) in [
                        (agent.peerPort, false), (agent.apiPort, false), (agent.proxyPort, true), (relayPort, true),
                    ] {
                        try Lab.eventually("port \(port) shows \(name)", every: .milliseconds(200)) {
                            try shown(port: port, isMySQL: isMySQL).contains("DNS:" + name)
                        }
                    }
                }
                try requireEverywhere("first")
                #expect(try !agent.warnings().contains("certificate"))

                try pki.issue(for: agent, name: "second", daysLeft: 5)
                try requireEverywhere("second")
                for listener in ["api", "proxy", "relay"] {
                    #expect(try agent.warnings().contains("of \(listener).tls_certificate expires at"))
                    let expiry = try agent.metric(
                        "wolfscale_tls_listener_certificate_end_seconds{listener=\"\(listener)\"}")
                    #expect((4.9...5).contains(Date(timeIntervalSince1970: expiry).timeIntervalSinceNow / 86_400))
                }

                agent.signalAgent(SIGHUP)
                try Lab.eventually("SIGHUP reloads") {
                    lab.tail(agent, lines: .max).components(separatedBy: "SIGHUP").dropFirst().joined().contains(
                        "new proxy certificates are in use")
                }
                try "broken".write(toFile: agent.folder + "/own.key", atomically: true, encoding: .utf8)
                try Lab.eventually("all report it") {
                    try agent.warnings().ranges(of: "the old ones stay in use").count == 4
                }
                try requireEverywhere("second")
                try lab.a.nodes[0].client().query("CREATE TABLE t (id INT PRIMARY KEY)")
                try lab.waitUntilEqualPositions(from: lab.a)
            }
            withExtendedLifetime(pki) {}
        }
    }
}

/// A root CA, and an issuing CA that signs RSA certificates.
private final class CompanyPKI {
    let folder: String

    init() throws {
        folder = try Lab.makeFolder("pki")
        try run(
            """
            openssl req -x509 -newkey rsa:2048 -nodes -days 900 -subj /CN=Root -keyout root.key -out root.pem
            openssl req -x509 -newkey rsa:2048 -nodes -days 800 -subj /CN=Issuing -keyout issuing.key -out issuing.pem \
                -CA root.pem -CAkey root.key
            touch index
            printf '%s\\n' [ca] default_ca=ca database=index serial=serial rand_serial=yes new_certs_dir=. default_md=sha256 \
                unique_subject=no copy_extensions=copy policy=policy [policy] commonName=supplied >ca.cnf
            """)
    }

    deinit { try? FileManager.default.removeItem(atPath: folder) }

    /// The node's `own.pem` and `own.key` are links into a folder that is itself a link, as in Kubernetes.
    func issue(for node: LabNode, name: String, usage: String = "serverAuth,clientAuth", daysLeft: Int = 300) throws {
        try run(
            """
            to=\(node.folder)/\(name); mkdir $to
            openssl req -newkey rsa:2048 -nodes -subj /CN=\(node.id) -keyout $to/own.key -out request \
                -addext subjectAltName=IP:127.0.0.1,DNS:\(name) -addext extendedKeyUsage=\(usage)
            openssl ca -batch -config ca.cnf -cert issuing.pem -keyfile issuing.key -in request -out leaf \
                -startdate $(date -u -d '-100 days' +%Y%m%d000000Z) -days \(daysLeft)
            { printf 'Bag Attributes: K\\366ln\\n'; cat root.pem issuing.pem leaf; } | sed 's/$/\\r/' >$to/own.pem
            cd \(node.folder)
            ln -sfn \(name) current
            [ -L own.pem ] || ln -s current/own.pem current/own.key .
            """)
    }

    private func run(_ script: String) throws { try Lab.run("sh", ["-efc", "cd \(folder)\n" + script]) }
}
