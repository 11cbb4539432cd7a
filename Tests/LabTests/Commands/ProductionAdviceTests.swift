import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Testing

extension LabTests {
    /// Following the advice of `wolfscale validate --production` never makes things worse. (I21)
    @Suite struct ProductionAdviceTests {
        @Test func securityFirst() throws { try walk([.https, .backups, .backupKey, .hosts, .alerts, .disk, .memory]) }
        @Test func backupsFirst() throws { try walk([.backups, .hosts, .backupKey, .certificates, .memory, .https]) }
        @Test func hostsLast() throws {
            try walk([.memory, .backups, .alerts, .certificates, .backupKey, .https, .hosts])
        }

        /// Follows the advice in this order of preference, until there is none left.
        private func walk(_ order: [Advice]) throws {
            try LabTests.withCluster("advice", nodes: 1) { cluster in
                var administrator = Administrator(cluster: cluster)
                try cluster.leader().client().query("CREATE TABLE steps (id SERIAL)")
                var followed: [Advice] = []
                while case let given = try administrator.advice(),
                    let next = (order + Advice.allCases).first(where: given.keys.contains)
                {
                    print("following: \(given[next] ?? "")")
                    try #require(!followed.contains(next), "the advice did not help")
                    followed.append(next)
                    try cluster.leader().client().query("INSERT INTO steps VALUES ()")
                    try administrator.follow(next, given[next] ?? "")
                    try administrator.restartAgents(reversed: followed.count.isMultiple(of: 2))
                    try administrator.requireOldestBackup(rows: followed.count)
                }
                #expect(Set(followed).isSuperset(of: [.https, .backups, .backupKey, .hosts, .alerts, .memory]))
                try cluster.requireEqual()
                try cluster.command(cluster.nodes[1], ["backup", "now"])
                try cluster.waitUntilBackedUp()
                #expect(
                    try cluster.restore(at: cluster.nodes[2], query: Administrator.count).value == "\(followed.count)")
                let key = try cluster.objects(cluster.nodes[0], ["keys"])[0]
                #expect(key["state"] as? String == "active" && key["backups"] as? [String] != [])
            }
        }
    }
}

/// The raw value is the part of the warning that says what to do.
private enum Advice: String, CaseIterable {
    case memory = "to database.server_options"
    case disk = "lower wal.max_size_mb"
    case backups = "set backup.destination"
    case backupKey = "set backup.encryption_key_file"
    case certificates = "run `wolfscale cert init` on one host"
    case https = "api.tls = true"
    case hosts = "add hosts until there are three"
    case alerts = "no monitoring has read the metrics"
}

private struct Administrator {
    let cluster: LabCluster
    var settings = LabCluster.patientProxied
    var hasCertificates = false
    var needsNewLinks = false
    var isMonitored = false
    var oldest: (id: String, gtid: String, rows: Int)?

    static let count = "SELECT COUNT(*) FROM shop.steps"

    /// Throws for a warning that nobody has taught this test to follow.
    func advice() throws -> [Advice: String] {
        let node = cluster.nodes[0]
        for _ in 0..<10 where isMonitored { _ = try node.http("GET", "/metrics") }
        // The agents stay on loopback, and the command sees the default addresses.
        let defaults = [
            "WOLFSCALE_NODE_BIND_ADDRESS": "0.0.0.0:\(node.peerPort)",
            "WOLFSCALE_API_BIND_ADDRESS": "0.0.0.0:\(node.apiPort)",
        ]
        return try Lab.eventually("all advice is known", within: .seconds(30), every: .seconds(1)) {
            let output = try Lab.run(
                Lab.agent, ["validate", "--production", "--config", node.configuration], environment: defaults
            ).output
            return try output.split(separator: "\n").filter { !$0.hasPrefix("ok") }.reduce(into: [:]) { all, line in
                guard let advice = Advice.allCases.first(where: { line.contains($0.rawValue) }) else {
                    throw LabError(String(line))
                }
                all[advice] = String(line)
            }
        }
    }

    mutating func follow(_ advice: Advice, _ text: String) throws {
        switch advice {
        case .memory: settings["database"] = ["server_options = [\(try #require(text.firstMatch(of: /"\w+=\w+"/)).0)]"]
        case .disk: settings["wal"] = ["max_size_mb = 256"]
        case .alerts: isMonitored = true
        case .backups:
            try Lab.run("mkdir", [cluster.folder + "/backups"])
            settings["backup"] = ["destination = \"\(cluster.folder)/backups\"", "log_interval_seconds = 1"]
        case .backupKey:
            try Lab.run(
                "sh", ["-c", "umask 077; \(try #require(text.firstMatch(of: /`(.+)`/)).1) >\(cluster.folder)/key"])
            settings["backup"]?.append("encryption_key_file = \"\(cluster.folder)/key\"")
        case .certificates:
            try cluster.nodes.forEach(cluster.certify)
            (hasCertificates, needsNewLinks) = (true, true)
        case .https:
            if text.contains("First make certificates") { try follow(.certificates, text) }
            settings["api"] = ["tls = true"]
        case .hosts:
            while cluster.nodes.count < 3 {
                let node = try cluster.addNode()
                try configure(node)
                let first = cluster.nodes[0].address
                try node.start(hasCertificates ? .joinWithToken(first, cluster.token()) : .join(first))
            }
            try cluster.waitUntilComplete()
        }
    }

    private func configure(_ node: LabNode) throws {
        try node.writeConfiguration(settings)
        if settings["api"] != nil { node.apiAuthority = cluster.nodes[0].dataDirectory + "/tls/ca.pem" }
    }

    mutating func restartAgents(reversed: Bool) throws {
        for node in reversed ? cluster.nodes.reversed() : cluster.nodes {
            try configure(node)
            // Agents with and without TLS cannot talk, so the first one finds no leader.
            if needsNewLinks {
                node.endAgent()
                try node.start(.again)
            } else {
                try cluster.restart(node)
            }
        }
        needsNewLinks = false
        try cluster.waitUntilComplete()
    }

    mutating func requireOldestBackup(rows: Int) throws {
        guard settings["backup"] != nil, let node = cluster.nodes.last else { return }
        try cluster.waitUntilBackedUp()
        let id = try #require(cluster.objects(node, ["backup", "list"]).first?["id"] as? String)
        let first = try oldest ?? (id, cluster.position(cluster.leader()), rows)
        oldest = first
        let restored = try cluster.restore(at: node, ["--to-gtid", first.gtid], query: Self.count)
        #expect(restored.value == "\(first.rows)" && restored.output.contains("the copy \(first.id)"), "\(restored)")
    }
}
