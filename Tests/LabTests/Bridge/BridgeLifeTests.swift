import Foundation
import LabSupport
import MariaDBClient
import Testing

/// The seven commands cover the life of a bridge, without a configuration that anybody has edited.
@Suite(.serialized) struct BridgeLifeTests {
    /// The hosts of a bridge's agents, which `bridge create` and `bridge join` start.
    private final class Hosts {
        let lab: InstallationLab
        private var agents: [String: pid_t] = [:]

        init(_ lab: InstallationLab) { self.lab = lab }

        func configuration(_ site: String) -> String { "\(lab.bridge.folder)/\(site)/wolfscale.toml" }

        @discardableResult
        func run(_ command: String, at site: String, input: String? = nil, expecting status: Int32 = 0) throws -> String
        {
            let arguments = command.split(separator: " ").map(String.init) + ["--config", configuration(site)]
            let output = try Lab.run(Lab.agent, arguments, input: input, expecting: status, within: .seconds(180))
                .output
            if let pid = output.firstMatch(of: /the process (\d+)/).flatMap({ pid_t($0.1) }) { agents[site] = pid }
            return output
        }

        /// The options that keep a new agent on loopback, and on free ports.
        func options(_ site: String, _ cluster: GaleraCluster?) throws -> String {
            let listeners = try (cluster == nil ? ["api"] : ["api", "proxy", "relay"]).map {
                "--set \($0).bind_address=127.0.0.1:\(try FreePort.take())"
            }
            let database = cluster.map { [$0.nodes[0].address, "--set galera.transfer_port=0"] + lab.dba.adminOptions }
            return
                (["--site \(site) --address 127.0.0.1:\(try FreePort.take())"] + listeners + (database ?? ["--witness"]))
                .joined(separator: " ")
        }

        func token(in output: String) throws -> String {
            String(try #require(output.firstMatch(of: /join (\S+) NODE/)).1)
        }

        func statusOnTerminal(at site: String) throws -> String {
            let command = "\(Lab.agent) status --config \(configuration(site))"
            return try Lab.run("script", ["--quiet", "--return", "--command", command, "/dev/null"]).output
                .replacing("\r\n", with: "\n")
        }

        func waitForStatus(_ start: String, at site: String) throws {
            try Lab.eventually("status begins with \(start)", every: .milliseconds(300)) {
                let status = try statusOnTerminal(at: site)
                if status.hasPrefix(start) { return true }
                throw LabError(status)
            }
        }

        /// A process that nobody has reaped has no command line.
        func isRunning(_ site: String) -> Bool {
            agents[site].flatMap { FileManager.default.contents(atPath: "/proc/\($0)/cmdline") }?.isEmpty == false
        }

        func kill(_ site: String) throws {
            if let pid = agents[site], isRunning(site) { Lab.send(SIGKILL, to: pid) }
            try Lab.eventually("the agent of \(site) has ended") { !isRunning(site) }
        }

        func killAll() { for site in agents.keys { try? kill(site) } }
    }

    private func withProduction(_ standby: InstallationScenario.Standby, _ body: (Hosts) throws -> Void) throws {
        var (a, b) = (ExistingCluster(serverID: 10), ExistingCluster(serverID: 20))
        a.enableBinlog()
        b.enableBinlog()
        let lab = try InstallationLab(name: "life", scenario: InstallationScenario(a: a, b: b, standby: standby))
        let hosts = Hosts(lab)
        defer {
            hosts.killAll()
            lab.remove()
        }
        try LabTests.run(onFailure: { Lab.printDiagnostics(of: lab.bridge.folder) }) {
            try lab.startProduction()
            try body(hosts)
        }
    }

    private func value(_ query: String, at node: GaleraNode) throws -> String? { try node.execute(query).scalar }

    private func waitFor(_ query: String, toBe expected: String, at node: GaleraNode) throws {
        try Lab.eventually("\(query) is \(expected) on \(node.name)") { try value(query, at: node) == expected }
    }

    private static let accounts = "SELECT COUNT(*) FROM mysql.user WHERE User = 'wolfscale'"

    @Test func aBridgeIsSetUpFailsOverIsRepairedAndGoesBackToNativeReplication() throws {
        try withProduction(.empty) { hosts in
            let (a, b) = (hosts.lab.bridge.a.nodes[0], hosts.lab.bridge.b.nodes[0])
            try setUp(hosts, a)
            hosts.lab.load.stop()
            try hosts.lab.load.requireNoFailure()
            try failOverAndRecoverTheOrphans(hosts, a, b)

            #expect(try hosts.run("switchover frankfurt --dry-run", at: "paris").contains("nothing was changed"))
            #expect(try hosts.run("switchover frankfurt", at: "paris").contains("frankfurt is the primary site"))
            try hosts.waitForStatus("Healthy", at: "frankfurt")

            try b.execute(
                "SET SESSION wsrep_on = OFF, sql_log_bin = 0", "UPDATE shop.orders SET note = 'wrong' WHERE id = 7")
            #expect(try hosts.run("repair", at: "frankfurt").contains("repaired shop.orders"))
            try GaleraNode.requireEqualDumps([a, b])
            try removeTheFormerPrimarySiteAndLetItJoinAgain(hosts, a, b)

            let native =
                "bridge remove --native \(a.login.user)@\(a.address) --password-file \(hosts.lab.dba.passwordFile)"
            #expect(try hosts.run(native, at: "paris", expecting: 1).contains("needs a confirmation"))
            #expect(try hosts.run(native + " --yes", at: "paris").contains("Left for you at frankfurt"))
            try Lab.eventually("the agents have stopped") { !hosts.isRunning("frankfurt") && !hosts.isRunning("paris") }
            try a.execute("INSERT INTO shop.tickets (note) VALUES ('native')")
            try waitFor("SELECT COUNT(*) FROM shop.tickets WHERE note = 'native'", toBe: "1", at: b)
            try GaleraNode.requireEqualDumps([a, b])
            for node in [a, b] { #expect(try value(Self.accounts, at: node) == "0") }
            #expect(try value("SELECT @@read_only", at: a) == "0" && value("SELECT @@read_only", at: b) == "1")
            #expect(try hosts.run("start", at: "paris").contains("was removed from its bridge"))
        }
    }

    private func setUp(_ hosts: Hosts, _ a: GaleraNode) throws {
        let create = "bridge create " + (try hosts.options("frankfurt", hosts.lab.bridge.a))
        #expect(try hosts.run(create + " --dry-run", at: "frankfurt").contains("create the account"))
        #expect(try value(Self.accounts, at: a) == "0" && access(hosts.configuration("frankfurt"), F_OK) != 0)
        // A run that ends before the agent starts is continued by the next one, which needs no arguments.
        try hosts.run(create + " --no-start", at: "frankfurt")
        let token = try hosts.token(in: hosts.run("bridge create", at: "frankfurt"))
        let joined = try hosts.run("bridge join \(token) " + hosts.options("paris", hosts.lab.bridge.b), at: "paris")
        #expect(joined.contains("paris is a standby site, and has the primary site's data"), "\(joined)")

        for site in ["frankfurt", "paris"] {
            try hosts.waitForStatus("Healthy", at: site)
            // The application has a table without a key, which deserves its warning.
            let status = try hosts.statusOnTerminal(at: site).replacing(
                "Warning: tables without a primary key", with: "")
            #expect(status.split(separator: "\n", omittingEmptySubsequences: false).count <= 15, "\(status)")
            #expect(!status.contains(/(?i)warning|\bcause|\bterm\b|learner|leader|LSN|replica\b/), "\(status)")
        }
        #expect(try hosts.run("status", at: "paris").contains("LAST CONTACT"), "a pipe keeps the member table")
    }

    private func removeTheFormerPrimarySiteAndLetItJoinAgain(_ hosts: Hosts, _ a: GaleraNode, _ b: GaleraNode) throws {
        try hosts.run("bridge remove paris --yes", at: "frankfurt")
        try Lab.eventually("the agent of paris has stopped") { !hosts.isRunning("paris") }
        try a.execute("INSERT INTO shop.tickets (note) VALUES ('alone')")
        let join = "bridge join \(try hosts.token(in: hosts.run("bridge create", at: "frankfurt"))) --yes "
        let mistaken = try hosts.run(join + hosts.options("paris", hosts.lab.bridge.a), at: "paris", expecting: 1)
        #expect(mistaken.contains("is in the bridge already"), "\(mistaken)")
        try hosts.run(join + hosts.options("paris", hosts.lab.bridge.b), at: "paris")
        #expect(try hosts.run(join + hosts.options("zurich", nil), at: "zurich", expecting: 1).contains("has used"))
        try a.execute("INSERT INTO shop.tickets (note) VALUES ('together')")
        try waitFor("SELECT COUNT(*) FROM shop.tickets WHERE note IN ('alone', 'together')", toBe: "2", at: b)
        try hosts.waitForStatus("Healthy", at: "paris")
    }

    private func failOverAndRecoverTheOrphans(_ hosts: Hosts, _ a: GaleraNode, _ b: GaleraNode) throws {
        try a.execute(
            "USE shop", "CREATE TABLE tickets (id INT AUTO_INCREMENT PRIMARY KEY, note VARCHAR(20))",
            "CREATE TABLE kinds (id TINYINT AUTO_INCREMENT PRIMARY KEY)", "CREATE SEQUENCE numbers NOCACHE",
            "INSERT INTO kinds VALUES ()", "DO NEXTVAL(numbers)", "INSERT INTO tickets (note) VALUES ('shipped')")
        try waitFor("SELECT COUNT(*) FROM shop.tickets", toBe: "1", at: b)
        #expect(try hosts.run("failover --yes", at: "frankfurt", expecting: 1).contains("nothing has to be lost"))
        try hosts.kill("frankfurt")
        try a.execute("INSERT INTO shop.tickets (note) VALUES ('orphan')")

        #expect(try hosts.run("failover", at: "paris", expecting: 1).contains("will be missing"))
        #expect(try value("SELECT @@read_only", at: b) == "1")
        let moved = try hosts.run("failover", at: "paris", input: "yes\n")
        #expect(moved.contains("left the counter of shop.kinds"), "\(moved)")
        try b.execute("INSERT INTO shop.tickets (note) VALUES ('new')")
        #expect(
            try value("SELECT MAX(id) > 1000000 AND NEXTVAL(shop.numbers) > 1000000 FROM shop.tickets", at: b) == "1")

        try hosts.run("bridge create", at: "frankfurt")
        try hosts.waitForStatus("Degraded", at: "paris")
        // The primary site is not changed without an answer.
        #expect(try hosts.run("repair --yes", at: "paris", expecting: 1).contains("note='orphan'"))
        #expect(try hosts.run("orphans apply", at: "paris", expecting: 1).contains("the orphans are at frankfurt"))
        #expect(
            try hosts.run("switchover frankfurt", at: "paris", expecting: 1).contains("`wolfscale repair frankfurt`"))
        #expect(try value("SELECT COUNT(*) FROM shop.tickets", at: b) == "2")
        #expect(try hosts.run("repair frankfurt", at: "paris", input: "apply\n").contains("1 applied, 0 in conflict"))
        for node in [a, b] { try waitFor("SELECT COUNT(*) FROM shop.tickets", toBe: "3", at: node) }
    }

    @Test func aReplicaIsAdoptedAndABridgeWithAWitnessIsRemovedUnderLoad() throws {
        try withProduction(.replicated(.oneWay, .gtid, .running)) { hosts in
            let (lab, a) = (hosts.lab, hosts.lab.bridge.a.nodes[0])
            let created = try hosts.run("bridge create " + hosts.options("frankfurt", lab.bridge.a), at: "frankfurt")
            let join = try "bridge join \(hosts.token(in: created)) " + hosts.options("paris", lab.bridge.b)
            #expect(try hosts.run(join, at: "paris", expecting: 1).contains("Adopt paris with its data"))
            #expect(try hosts.run(join + " --yes", at: "paris").contains("removed the running native channel"))

            let token = try hosts.token(in: hosts.run("bridge create", at: "frankfurt"))
            try hosts.run("bridge join \(token) " + hosts.options("zurich", nil), at: "zurich")
            try hosts.waitForStatus("Healthy: the bridge can lose 1 site", at: "zurich")
            try lab.bridge.waitUntilLeased(a)
            #expect(try hosts.run("repair paris", at: "zurich").contains("no differences"))
            #expect(
                try hosts.run("bridge remove frankfurt --yes", at: "zurich", expecting: 1).contains("the primary site"))

            try hosts.run("bridge remove --yes", at: "zurich")
            try Lab.eventually("the agents have stopped") {
                !["frankfurt", "paris", "zurich"].contains(where: hosts.isRunning)
            }
            try lab.load.waitForWrites(10)
            for node in [a, lab.bridge.b.nodes[0]] {
                // A lease or a fence that was left would make the node read-only later.
                try waitFor(
                    "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE USER = 'wolfscale'", toBe: "0", at: node)
                #expect(try value(Self.accounts, at: node) == "0" && value("SELECT @@wsrep_gtid_mode", at: node) == "0")
                #expect(try node.execute("SHOW ALL SLAVES STATUS").rows.isEmpty)
            }
            let again = try hosts.run("bridge create " + hosts.options("frankfurt", lab.bridge.a), at: "frankfurt")
            #expect(again.contains("frankfurt is the primary site"), "\(again)")
            try lab.load.waitForWrites(10)
        }
    }
}
