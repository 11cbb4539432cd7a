import Config
import Foundation
import LabSupport
import MariaDBClient
import Platform
import Testing
import WANLink

@testable import Galera

@Suite struct AgentAccountTests {
    @Test func theManualListsThePrivilegesOfEachFeature() throws {
        let page: URL = URL(fileURLWithPath: #filePath).appendingPathComponent("../../../docs/bridge/accounts.md")
        let rows: [String] = BridgeFeature.allCases.map { feature in
            let grants: [String] = feature.grants.map {
                "`\($0.privileges.joined(separator: ", "))`" + ($0.scope == "*.*" ? "" : " on `\($0.scope)`")
            }
            return "| `\(feature)` | \(feature.purpose) | \(grants.isEmpty ? "none" : grants.joined(separator: "; ")) |"
        }
        let text: String = try String(contentsOf: page.standardized, encoding: .utf8)
        #expect(text.contains("---|\n\(rows.joined(separator: "\n"))\n\n"))
    }

    @Test func anAccountGainsOnlyWhatIsNeededAndEachChangeCanBeUndone() async throws {
        try await MariaDBServer.withServer(id: 1, options: []) { server in
            try await BlockingThread.run("test") { [port = server.port] in
                let site: AccountTestNode = try AccountTestNode(port: port)
                try site.prepare()
                #expect(try site.features(at: "127.0.0.1") == BridgeFeature.allCases)

                // A second host gets no more than the first one has.
                try site.run("DROP USER agent@'127.0.0.1'")
                try site.prepare(hosts: ["%"], features: [.verify])
                #expect(try site.plan().isEmpty)
                try site.run("ALTER USER agent REQUIRE SUBJECT '/CN=agent' AND ISSUER '/CN=ca'")
                try site.prepare(hosts: ["10.%"])
                #expect(try site.features(at: "10.%") == [.bridge, .proxy, .verify])
                #expect(try site.run("SHOW CREATE USER agent@'10.%'").contains("ISSUER '/CN=ca' SUBJECT '/CN=agent'"))

                try site.run("DROP USER agent, agent@'10.%'")
                try site.run("GRANT SELECT, FILE ON *.* TO agent@'127.0.0.1' IDENTIFIED BY 'former'")
                try site.prepare()
                #expect(try site.features(at: "127.0.0.1") == [.bridge, .proxy])

                try site.run("CREATE ROLE scheduling")
                try site.run("GRANT EVENT, SET USER ON *.* TO scheduling")
                try site.run("GRANT scheduling TO agent@'127.0.0.1'")
                try site.run("SET DEFAULT ROLE scheduling FOR agent@'127.0.0.1'")
                #expect(try site.plan(features: [.events]).isEmpty)
                try site.prepare(features: [.repair, .api])
                try site.prepare(features: [.receive])
                #expect(try site.features(at: "127.0.0.1") == BridgeFeature.allCases)
            }
        }
    }
}

/// A server on which the account `agent` is prepared.
private struct AccountTestNode {
    private let node: GaleraNodeSessions.ConnectedNode

    init(port: Int) throws {
        let address: PeerAddress = try #require(PeerAddress("127.0.0.1:\(port)"))
        var login: SQLConfiguration = try SQLLogin(user: "root", password: nil, encryptedAs: Configuration())
            .configuration(at: address)
        login.connectTimeout = .seconds(60)
        node = GaleraNodeSessions.ConnectedNode(address: address, login: login, session: try SQLSession(login), id: "")
    }

    @discardableResult
    func run(_ statement: String) throws -> String { try node.session.query(statement).scalar ?? "" }

    func features(at host: String) throws -> [BridgeFeature] {
        let account: GaleraAccountName = GaleraAccountName(user: "agent", host: host)
        return BridgeFeature.allCases.filter(try AccountPrivileges(of: account, node.session).allows)
    }

    func plan(hosts: [String] = [], features: [BridgeFeature] = []) throws -> [NodeChange] {
        let login: SQLLogin = try SQLLogin(user: "agent", password: "it's secret", encryptedAs: Configuration())
        return try GaleraAgentAccount(login, hosts: hosts, features: features, nodes: [node]).changes(on: node)
    }

    /// Applies the changes, undoes them twice, and applies them again.
    func prepare(hosts: [String] = [], features: [BridgeFeature] = []) throws {
        let before: Set<String?> = try grants()
        let changes: [NodeChange] = try plan(hosts: hosts, features: features)
        let undo: [String] = changes.reversed().flatMap(\.undo).map(\.text)
        #expect(!undo.isEmpty && !undo.joined().contains("secret"))
        for statement in changes.flatMap(\.statements).map(\.text) + undo + undo { try run(statement) }
        #expect(try grants() == before)
        for statement in changes.flatMap(\.statements).map(\.text) { try run(statement) }
        #expect(try plan(hosts: hosts, features: features).isEmpty)
    }

    private func grants() throws -> Set<String?> {
        let hosts: [[String?]] = try node.session.query("SELECT Host FROM mysql.user WHERE User = 'agent'").rows
        return Set(try hosts.flatMap { try node.session.query("SHOW GRANTS FOR agent@'\($0[0] ?? "")'").rows.joined() })
    }
}
