import Foundation
import MariaDBClient

/// Looks at `wolfscale members` of both agents all the time, and at what clients and nodes meet, and notes where the first line is not true.
public final class BridgeTruth: @unchecked Sendable {
    private let lab: BridgeLab
    private let workload: BridgeWorkload
    private let lock = NSLock()
    private var stopped = false
    private var found: [String] = []
    private let finished = DispatchGroup()

    /// So long may a site be wrong about itself or about the other one, plus a second for the look.
    private static let patience = 6.0

    public init(lab: BridgeLab, workload: BridgeWorkload) {
        self.lab = lab
        self.workload = workload
    }

    /// Where an agent was wrong for longer than it may be.
    public var lies: [String] { lock.withLock { found } }

    public func start() {
        for agent in [lab.agentA, lab.agentB] {
            finished.enter()
            Thread { [self] in
                watch(agent)
                finished.leave()
            }.start()
        }
    }

    public func stop() {
        lock.withLock { stopped = true }
        finished.wait()
    }

    private func watch(_ agent: LabNode) {
        var arrived = Arrivals()
        // Since when the line has been contradicted by what is seen, and how.
        var wrong: (since: Double, how: String)?
        while !lock.withLock({ stopped }) {
            usleep(500_000)
            let line = (try? Lab.run("timeout", ["3", Lab.agent, "members", "--config", agent.configuration]))?.output
                .split(separator: "\n").first.map(String.init)
            let now = Workload.now
            arrived.look(at: lab, now)
            guard let how = line.flatMap({ contradiction($0, now, arrived) }) else {
                wrong = nil
                continue
            }
            if wrong?.how != how { wrong = (now, how) }
            if let since = wrong?.since, now - since > Self.patience {
                let text = "\(agent.id) says '\(line ?? "")' for \(Int(now - since)) s, but \(how)"
                Lab.tell(text)
                lock.withLock { found.append(text) }
                // Once for each episode.
                wrong = (.infinity, how)
            }
        }
    }

    private func contradiction(_ line: String, _ now: Double, _ arrived: Arrivals) -> String? {
        let silence = now - (workload.lastAcknowledged ?? now)
        if line.hasPrefix("Healthy"), silence > 1 { return "no client can write" }
        if line.hasPrefix("Healthy"), silence < 1, now - arrived.at > 1.5 { return "nothing arrives at the other site" }
        // After a forced failover, clients may still write at the site that was given up.
        for site in ["a", "b"] where line.hasPrefix("No writes") && line.contains("at site \(site),") {
            if let last = workload.lastAcknowledged(at: site), now - last < 0.5 { return "clients write" }
        }
        return nil
    }

    /// When the site that is fed last moved.
    private struct Arrivals {
        var at = Workload.now
        private var position = ""

        /// Any node will do: one that gives its state to others applies as well.
        mutating func look(at lab: BridgeLab, _ now: Double) {
            guard let source = try? lab.primary().cluster, let fed = lab.clusters.first(where: { $0 !== source }) else {
                return
            }
            let position = fed.nodes.filter(\.isRunning).compactMap { try? fed.position($0) }.joined(separator: " ")
            if position != self.position { (at, self.position) = (now, position) }
        }
    }
}
