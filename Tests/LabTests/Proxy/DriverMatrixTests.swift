import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Testing

extension LabTests {
    /// Applications speak through drivers, which send settings, pings and cancellations by themselves. Each of them must see the same
    /// through a follower's proxy as at the leader's database.
    ///
    /// The reads that they cancel have two rows. MariaDB answers a cancelled `SELECT SLEEP(4)` of one row with an error or with 1,
    /// depending on when the kill arrives.
    @Suite struct DriverMatrixTests {
        @Test(.needs(.drivers)) func everyDriverSeesOneServer() throws {
            try requireOneServer(DriverProgram.all().filter { !$0.isOptional })
        }

        @Test(.needs(.connectorC)) func theNewestConnectorCSeesOneServer() throws {
            try requireOneServer(DriverProgram.all().filter(\.isOptional))
        }

        @Test(.needs(.drivers)) func everyDriverReadsWhatAnotherConnectionWrote() throws {
            let folder = try Lab.makeFolder("drivers")
            defer { try? FileManager.default.removeItem(atPath: folder) }
            let programs = try DriverProgram.all().filter { !$0.isOptional }.map { try $0.built(in: folder) }
            try LabTests.withCluster("pooled", settings: LabCluster.patientProxied) { cluster in
                try requireNoMisses(
                    programs, through: cluster.followers()[0], primary: cluster.leader().administrator())
            }
            try BridgeTests.withBridge("pooled-bridge", nodes: 1, settings: LabCluster.patientProxied) { lab in
                try requireNoMisses(programs, through: lab.agentB, primary: lab.a.nodes[0].administrator())
            }
        }

        private func requireNoMisses(_ programs: [DriverProgram], through proxy: LabNode, primary: SQLSession) throws {
            let count = 1_000
            try primary.query("GRANT ALL PRIVILEGES ON `pooled\\_%`.* TO \(LabNode.user)@'%'")
            for index in programs.indices {
                try primary.query("CREATE DATABASE pooled_\(index)")
                try primary.query("CREATE TABLE pooled_\(index).pooled (id INT PRIMARY KEY)")
            }
            _ = try Lab.eventually("the tables have arrived") {
                try proxy.proxyClient().query("SELECT * FROM pooled_\(programs.count - 1).pooled")
            }
            var runs: [DriverRun] = []
            defer { for run in runs { run.end() } }
            for (index, program) in programs.enumerated() {
                let environment = [
                    "HOST": proxy.host, "PORT": "\(proxy.proxyPort)", "DB_USER": LabNode.user,
                    "DB_PASSWORD": LabNode.password, "DB_NAME": "pooled_\(index)", "POOLED": "\(count)",
                ]
                runs.append(
                    try DriverRun(
                        program.command, environment: program.environment.merging(environment) { $1 },
                        output: "\(proxy.folder)/pooled.\(index)"))
            }
            try Lab.eventually("the programs have ended", within: .seconds(400), every: .milliseconds(100)) {
                !runs.contains(where: \.isRunning)
            }
            for (program, run) in zip(programs, runs) {
                let (total, misses) = (run.lines.count, run.lines.filter { !$0.contains("found") })
                #expect(total == count && misses.isEmpty, "\(program.name): \(misses.prefix(3))")
            }
            let local = try proxy.metric("wolfscale_proxy_commands_total{route=\"replica\"}")
            #expect(local > Double(count * programs.count / 2), "most reads must stay local")
        }

        private func requireOneServer(_ sources: [DriverProgram]) throws {
            try #require(!sources.isEmpty)
            let folder = try Lab.makeFolder("drivers")
            defer { try? FileManager.default.removeItem(atPath: folder) }
            let programs = try sources.map { try $0.built(in: folder) }
            try LabTests.withCluster("driver-matrix", settings: LabCluster.patientProxied) { cluster in
                let leader = try cluster.leader()
                let followers = try cluster.followers()
                let administrator = try leader.administrator()
                try administrator.query("CREATE USER driver@'%' IDENTIFIED BY 'driver'")
                try administrator.query("GRANT ALL PRIVILEGES ON `drivers\\_%`.* TO driver@'%'")
                let changes = ["switchover", "kill"]
                var all: [Comparison] = []
                defer { for comparison in all { comparison.end() } }
                for (index, program) in programs.enumerated() {
                    // More at once would only wait for processors, some of them longer than their connections live.
                    try Lab.eventually("a driver's program is ready", every: .milliseconds(100)) {
                        all.count { !$0.hasReached("ready for switchover") } < 3
                    }
                    all.append(
                        try Comparison(
                            program, "\(folder)/\(index)", leader: leader, proxy: followers[0], changes: changes))
                }
                wait(for: all, until: "ready for switchover")
                for comparison in all {
                    let differences = comparison.differences.prefix(20).joined(separator: "\n")
                    #expect(differences.isEmpty, "\(comparison.program.name)\n\(differences)")
                }

                try cluster.switchOver(to: followers[1])
                wait(for: all, until: "ready for kill")
                followers[1].signalAgent(SIGSTOP)
                followers[1].signalDatabase(SIGKILL)
                followers[1].endAgent(SIGKILL)
                wait(for: all)
                let expected =
                    ["with TLS: yes"]
                    + changes.flatMap {
                        [
                            "ready for \($0)", "\($0), writes: 1", "\($0), idle session: 5 +05:00 ANSI_QUOTES",
                            "\($0), open transaction: lost",
                        ]
                    }
                for comparison in all { #expect(comparison.afterwards == expected, "\(comparison.program.name)") }
            }
        }

        /// Waits until each program has ended or printed the line. One that hangs is found by the lines that it lacks.
        private func wait(for comparisons: [Comparison], until line: String? = nil) {
            do {
                try Lab.eventually("the drivers' programs: \(line ?? "ended")", every: .milliseconds(100)) {
                    comparisons.allSatisfy { $0.hasReached(line) }
                }
            } catch { Issue.record(error) }
        }
    }
}

/// A program that runs twice at the same time: directly, and through a proxy.
private struct Comparison {
    let program: DriverProgram
    private let direct: DriverRun
    private let proxied: DriverRun
    private let schema: String

    /// - Parameter changes: What happens to the leader once the program has done its list through the proxy.
    init(_ program: DriverProgram, _ path: String, leader: LabNode, proxy: LabNode, changes: [String]) throws {
        self.program = program
        let schema = "drivers_" + (path.split(separator: "/").last ?? "")
        self.schema = schema
        let administrator = try leader.administrator()
        func run(_ place: String, _ port: Int, _ changes: [String]) throws -> DriverRun {
            try administrator.query("CREATE DATABASE \(schema)_\(place)")
            let environment = [
                "HOST": leader.host, "PORT": "\(port)", "DB_USER": "driver", "DB_PASSWORD": "driver",
                "DB_NAME": "\(schema)_\(place)", "CHANGES": changes.joined(separator: " "),
            ]
            // One that fails in a loop must not fill the disk with its errors.
            return try DriverRun(
                "ulimit -f 65536; " + program.command, environment: program.environment.merging(environment) { $1 },
                output: "\(path).\(place)")
        }
        direct = try run("direct", leader.databasePort, [])
        proxied = try run("proxied", proxy.proxyPort, changes)
    }

    func hasReached(_ line: String?) -> Bool {
        !direct.isRunning && (!proxied.isRunning || line.map { proxied.lines.contains($0) } ?? false)
    }

    /// The lines of the list that only one of the two has.
    var differences: [String] {
        let wanted = direct.lines.map { $0.replacingOccurrences(of: schema + "_direct", with: "SCHEMA") }
        let found = proxied.lines.prefix { !$0.hasPrefix("with TLS: ") }
            .map { $0.replacingOccurrences(of: schema + "_proxied", with: "SCHEMA") }
        let differences = found.difference(from: wanted).map {
            switch $0 {
            case .remove(_, let line, _): "directly: \(line.prefix(500))"
            case .insert(_, let line, _): "by proxy: \(line.prefix(500))"
            }
        }
        return differences + (direct.isComplete ? [] : ["directly: did not end well"])
    }

    /// What the program saw of the changes.
    var afterwards: [String] { Array(proxied.lines.drop { !$0.hasPrefix("with TLS: ") }) }

    func end() {
        direct.end()
        proxied.end()
    }
}
