import APIModel
import ClusterCore
import Foundation
import Platform

/// Runs `wolfscale upgrade next` on one host. Each step checks the current state first, so it can be interrupted and
/// rerun.
struct UpgradeStep {
    let api: LocalAPI
    var asks = true
    var isQuiet = false

    /// How long to wait for a database. It is long because `mariadb-upgrade` checks every table.
    private static let patience = Duration.seconds(3_600)
    /// How long an agent may take to detect a newly installed package.
    private static let noticing = Duration.seconds(3)

    func plan() async throws -> UpgradePlan {
        if try await status().bridge != nil {
            throw CommandFailure(
                "this agent bridges a Galera cluster. Upgrade the nodes of that cluster as usual, and the agents one after another"
            )
        }
        return UpgradePlan(try await cluster())
    }

    /// Upgrades this host if it is next, and returns the remaining plan.
    func run() async throws -> UpgradePlan {
        let own = try await status().node.id
        let plan = try await settledPlan(own)
        guard let host = plan.next, host.id == own, plan.needsRestart(own) else {
            say(Self.whoseTurn(plan, own))
            return plan
        }
        try confirm(host, of: plan)
        if host.leads, plan.hosts.count(where: { $0.role.hasDatabase }) > 1 { try await handOver(own) }
        say("restarting the database of \(own) with MariaDB \(host.software?.installed ?? "?")")
        _ = try await api.send(.post, "/cluster/restart-database")
        let committed = try await status().log.committed
        try await awaitDatabase(own, through: committed)
        var after = try await self.plan()
        let deadline = ContinuousClock.now + Self.noticing
        while after.needsRestart(own), ContinuousClock.now < deadline {
            try await Task.sleep(for: .milliseconds(250))
            after = try await self.plan()
        }
        guard let now = after.hosts.first(where: { $0.id == own }), !after.needsRestart(own) else {
            throw CommandFailure(
                "MariaDB runs on \(own), but not as it should. See why in the agent's log (journalctl -u wolfscale), then run this again"
            )
        }
        say("\(own) runs MariaDB \(now.software?.mariadb ?? "?")")
        say(Self.whoseTurn(after, own))
        return after
    }

    static func whoseTurn(_ plan: UpgradePlan, _ own: String) -> String {
        guard let next = plan.next else {
            return "All members run the same releases. There is nothing more to do."
        }
        return UpgradeReport.toDo(next, isNext: true)
    }

    // MARK: Waiting for the cluster

    /// Waits until no member is recovering, and returns the plan. Throws if a member needs intervention.
    private func settledPlan(_ own: String) async throws -> UpgradePlan {
        let (begun, deadline) = (ContinuousClock.now, ContinuousClock.now + Self.patience)
        var said = ""
        while true {
            let plan = try await plan()
            if let obstacle = plan.obstacles.first(where: { !$0.passes }) ?? plan.obstacles.first {
                guard obstacle.passes, ContinuousClock.now < deadline else {
                    throw CommandFailure("no host may be interrupted now. \(obstacle.member): \(obstacle.reason)")
                }
                let text = "waiting for \(obstacle.member): \(obstacle.reason)"
                if text != said { say(text) }
                said = text
            } else if plan.next?.id == own && plan.needsRestart(own) || ContinuousClock.now - begun > Self.noticing {
                return plan
            }
            try await Task.sleep(for: .milliseconds(250))
        }
    }

    private func status() async throws -> NodeStatus {
        try api.decode(NodeStatus.self, from: try await api.send(.get, "/status"))
    }

    private func cluster() async throws -> ClusterStatus {
        try api.decode(ClusterStatus.self, from: try await api.send(.get, "/cluster"))
    }

    // MARK: Restarting the database

    private func confirm(_ host: UpgradePlan.Host, of plan: UpgradePlan) throws {
        guard asks else { return }
        var text = "The database of \(host.id) will be restarted, which ends the connections to it."
        if host.leads {
            text +=
                plan.hosts.count(where: { $0.role.hasDatabase }) > 1
                ? " \(host.id) leads: another member takes over first, and writes pause for a moment."
                : " It is the only one: nobody can read or write meanwhile."
        }
        try Confirmation.ask(text)
    }

    private func handOver(_ own: String) async throws {
        let body = try await api.send(.post, "/cluster/switchover", body: SwitchoverRequest(), timeout: .seconds(90))
        let result = try api.decode(SwitchoverResult.self, from: body)
        guard result.leaderID != own else { throw CommandFailure("\(own) still leads; run this again") }
        say("\(result.leaderID) leads" + (result.pauseMS.map { "; writes paused for \($0) ms" } ?? ""))
        try await awaitDatabase(own, through: .zero)
    }

    /// Waits until the local database serves in its role and has applied the log through `lsn`.
    private func awaitDatabase(_ own: String, through lsn: LSN) async throws {
        let deadline = ContinuousClock.now + Self.patience
        var said = ""
        while ContinuousClock.now < deadline {
            let (status, cluster) = (try await status(), try await cluster())
            let member = cluster.members.first { $0.id == own }
            let serves = status.database.state == (status.raft.state == "leader" ? "primary" : "replica")
            if serves, member?.state == .active, member?.software?.mariadb != nil, status.log.applied >= lsn { return }
            if let reason = member?.condition?.sentence, reason != said {
                say("\(own): \(reason)")
                said = reason
            }
            try await Task.sleep(for: .milliseconds(200))
        }
        throw CommandFailure("the database of \(own) is not back yet; see `wolfscale status`, then run this again")
    }

    private func say(_ text: String) { if !isQuiet { print(text) } }
}
