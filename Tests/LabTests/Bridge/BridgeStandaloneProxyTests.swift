import Foundation
import LabSupport
import MariaDBClient
import Synchronization
import Testing

@Suite(.serialized)
struct BridgeStandaloneProxyTests {
    /// Writes, reads and logs in through one proxy, until it is stopped or anything fails.
    private final class Application: Sendable {
        private let state: Mutex<(rounds: Int, failure: String?, isStopped: Bool)> = Mutex((0, nil, false))

        init(_ proxy: StandaloneProxy, counter: Int) {
            Thread.detachNewThread { [self] in
                do { try run(proxy, counter: counter) } catch { state.withLock { $0.failure = "\(error)" } }
            }
        }

        private func run(_ proxy: StandaloneProxy, counter: Int) throws {
            let writer = try proxy.client()
            defer { writer.close() }
            while let round = state.withLock({ $0.isStopped ? nil : $0.rounds + 1 }) {
                try writer.query("UPDATE counters SET value = value + 1 WHERE id = \(counter)")
                let reader = try proxy.client()
                defer { reader.close() }
                let value = try reader.query("SELECT value FROM counters WHERE id = \(counter)").scalar
                guard value == "\(round)" else { throw LabError("read \(value ?? "nothing") after write \(round)") }
                state.withLock { $0.rounds = round }
                Thread.sleep(forTimeInterval: 0.05)
            }
        }

        func requireProgress(_ when: String) throws {
            let goal = state.withLock { $0.rounds } + 3
            try Lab.eventually("clients work \(when)") { state.withLock { $0.rounds >= goal || $0.failure != nil } }
            if let failure = state.withLock({ $0.failure }) { throw LabError("\(when): \(failure)") }
        }

        func stop() { state.withLock { $0.isStopped = true } }
    }

    @Test func noStatementFailsWhileAgentsRestartOrThePrimarySiteMoves() throws {
        try BridgeTests.withBridge("bridge-standalone", nodes: 1, witness: true, settings: BridgeLeaseTests.settings) {
            lab in
            try BridgeWorkload.prepare(lab.a)
            try lab.waitUntilEqualPositions(from: lab.a)
            var proxies: [StandaloneProxy] = []
            defer { for proxy in proxies { proxy.end() } }
            for agent in [lab.agentA, lab.agentA, lab.agentB, lab.agentB] {
                proxies.append(try lab.startProxy(beside: agent))
            }
            let applications = proxies.enumerated().map { Application($1, counter: $0) }
            defer { for application in applications { application.stop() } }
            func requireProgress(_ when: String) throws {
                for application in applications { try application.requireProgress(when) }
            }
            try requireProgress("at first")
            #expect(try proxies[0].readAddresses().isEmpty)
            try Lab.eventually("site b reads locally") { try proxies[2].readAddresses() == [lab.b.nodes[0].address] }
            for (proxy, route, status) in [
                (0, "writable", 200), (0, "readable?max_lag=0", 200), (0, "replica", 503), (2, "writable", 200),
                (2, "writable?endpoint=\(lab.b.nodes[0].address)", 503), (2, "replica?max_lag=60", 200),
                (2, "readable?max_lag=0", 503),
            ] {
                #expect(try proxies[proxy].http("/health/" + route).status == status, "\(route) at proxy \(proxy)")
            }
            let stateful = try proxies[0].client()
            try stateful.query("SET @kept = 42")

            lab.agentA.endAgent()
            // An ordinary lease lasts 6 s, so only the extended one outlasts this.
            let restart = ContinuousClock.now + .seconds(7)
            repeat { try requireProgress("without the primary site's agent") } while .now < restart
            try lab.agentA.start(.again)
            try lab.waitUntil(lab.agentA, is: "primary")
            try requireProgress("after the restart at the primary site")
            #expect(try stateful.query("SELECT @kept").scalar == "42")
            stateful.close()

            lab.agentB.endAgent()
            try Lab.eventually("site b reads at site a") { try proxies[2].readAddresses().isEmpty }
            try requireProgress("without the standby site's agent")
            try lab.agentB.start(.again)
            try lab.waitUntil(lab.agentB, is: "replica")

            try lab.switchOver(to: lab.agentB, at: lab.agentA)
            try Lab.eventually("site a reads locally") { try proxies[0].readAddresses() == [lab.a.nodes[0].address] }
            try requireProgress("after the switchover")
        }
    }
}
