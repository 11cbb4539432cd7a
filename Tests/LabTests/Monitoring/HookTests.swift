import Foundation
import Glibc
import LabSupport
import Testing

@Suite(.serialized) struct HookTests {
    /// Programs that append their events to files, and a webhook that does the same.
    private final class Hooks {
        let folder: String
        private let server: Child
        private let port: Int

        private static let webhook = """
            import http.server, sys
            class Handler(http.server.BaseHTTPRequestHandler):
                def do_POST(self):
                    body = self.rfile.read(int(self.headers["Content-Length"]))
                    is_allowed = self.headers["Authorization"] == "Bearer open-sesame"
                    with open(sys.argv[2], "ab") as events:
                        events.write(body if is_allowed else b"")
                    self.send_response(204 if is_allowed else 401)
                    self.end_headers()
            http.server.HTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
            """

        init() throws {
            (folder, port) = (try Lab.makeFolder("hooks"), try FreePort.take())
            // While the file `NAME.hang` or `NAME.fail` exists, the hook of that name does so.
            try Lab.writeScript(
                "#!/bin/sh\ncat >>\"$1\"\n[ ! -e \"$1.hang\" ] || sleep 600\n[ ! -e \"$1.fail\" ] || { echo no power switch; exit 3; }\n",
                to: folder + "/hook")
            try "open-sesame\n".write(toFile: folder + "/token", atomically: true, encoding: .utf8)
            server = try Child(["python3", "-c", Self.webhook, "\(port)", folder + "/posted"])
        }

        deinit {
            server.end()
            try? FileManager.default.removeItem(atPath: folder)
        }

        /// A shell would split this name, and run its second half.
        static let events = "events; $(false)"

        var settings: [String] {
            [
                "command = \([folder + "/hook", folder + "/" + Self.events])",
                "fence_command = \([folder + "/hook", folder + "/fenced"])", "url = \"http://127.0.0.1:\(port)/\"",
                "token_file = \"\(folder)/token\"", "timeout_seconds = 3",
            ]
        }

        func set(_ flag: String, _ isOn: Bool) throws { try Lab.run(isOn ? "touch" : "rm", [folder + "/" + flag]) }

        /// The events of a member, as `role_changed primary` or `alarm_began agent_offline`.
        func events(in file: String = events, of node: LabNode) throws -> [String] {
            let text = (try? String(contentsOfFile: folder + "/" + file, encoding: .utf8)) ?? ""
            return try text.split(separator: "\n").compactMap { line in
                let event = try #require(JSONSerialization.jsonObject(with: Data(line.utf8)) as? [String: Any])
                let subject =
                    event["role"] ?? (event["alarm"] as? [String: Any])?["code"]
                    ?? (event["former_primary"] as? [String: Any])?["node"]
                return event["node"] as? String == node.id ? "\(event["event"] ?? "") \(subject ?? "")" : nil
            }
        }

        func wait(for event: String, in file: String = events, of node: LabNode) throws {
            try Lab.eventually("\(node.id) reports \(event)") { try events(in: file, of: node).contains(event) }
        }
    }

    @Test func aBridgeReportsRolesAndAlarmsAndOnlyTheFencingHookBlocksAFailover() throws {
        let hooks = try Hooks()
        try BridgeTests.withBridge("hooks", nodes: 1, settings: ["hooks": hooks.settings]) { lab in
            try lab.switchOver(to: lab.agentB, at: lab.agentA)
            try hooks.wait(for: "role_changed replica", of: lab.agentA)
            try hooks.wait(for: "role_changed primary", in: "posted", of: lab.agentB)
            #expect(try hooks.events(of: lab.agentA).first == "role_changed primary")
            // Neither a switchover nor a restart of the primary needs the fencing hook.
            lab.agentB.endAgent(SIGKILL)
            try lab.agentB.start(.again)
            try lab.waitUntil(lab.agentB, is: "primary")
            #expect(try hooks.events(in: "fenced", of: lab.agentB).isEmpty)

            try Lab.eventually("all is well") { try BridgeMoveTests.words(lab.agentA).hasPrefix("Healthy") }
            lab.agentB.endAgent(SIGKILL)
            try hooks.wait(for: "alarm_began agent_offline", of: lab.agentA)
            try hooks.set(Hooks.events + ".hang", true)
            try hooks.set("fenced.fail", true)
            try lab.agentA.run("switchover", "--force", "--yes")
            try Lab.eventually("the failing fence is reported") {
                try lab.agentA.warnings().contains("exited with 3: no power switch")
            }
            #expect(try lab.agentA.http("GET", "/health/writable").status == 503)
            #expect(try hooks.events(in: "fenced", of: lab.agentA).first == "fence agent-b")
            try hooks.set("fenced.fail", false)
            try Lab.eventually("site a takes writes") { try lab.agentA.http("GET", "/health/writable").status == 200 }
            try Lab.eventually("the hung hook is in the timeline") {
                try String(decoding: lab.agentA.http("GET", "/events").body, as: UTF8.self).contains(
                    "was killed after 3 s")
            }
            try hooks.set(Hooks.events + ".hang", false)
            try lab.agentB.start(.again)
            try hooks.wait(for: "alarm_ended agent_offline", in: "posted", of: lab.agentA)
        }
    }

    @Test func aClusterRunsTheSameHooksAndAnswersByRole() throws {
        let hooks = try Hooks()
        let settings = LabCluster.patientElections.merging(["hooks": hooks.settings]) { $1 }
        try LabTests.withCluster("hooks", settings: settings) { cluster in
            let (leader, followers) = (try cluster.leader(), try cluster.followers())
            func statuses(_ node: LabNode) throws -> [Int] {
                try ["writable", "readable?max_lag=5", "replica"].map { try node.http("GET", "/health/" + $0).status }
            }
            #expect(try statuses(leader) == [200, 200, 503])
            for follower in followers {
                try Lab.eventually("\(follower.id) serves reads") { try statuses(follower) == [503, 200, 200] }
                try hooks.wait(for: "role_changed replica", of: follower)
            }
            leader.endAgent(SIGKILL)
            let next = try Lab.eventually("a follower takes writes") {
                try followers.first { try statuses($0)[0] == 200 }
            }
            #expect(try hooks.events(in: "fenced", of: next) == ["fence \(leader.id)"])
            try hooks.wait(for: "role_changed primary", of: next)
        }
    }
}
