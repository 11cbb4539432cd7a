import APIModel
import ArgumentParser
import ClusterCore
import Foundation
import Platform

struct UpgradeCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "upgrade", abstract: "Upgrade MariaDB and the agents, host by host, while writes continue.",
        subcommands: [Plan.self, Next.self], defaultSubcommand: Plan.self)

    struct Plan: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "plan", abstract: "Show which host is next, what to run there, and what blocks the upgrade.")

        @OptionGroup var options: ConfigFileOption
        @Flag(help: "Print the plan as JSON.") var json = false

        func run() async throws {
            let plan = try await HostUpgradeRunner(api: LocalAgentClient(options.load())).plan()
            if json { return try plan.printAsJSON() }
            print(UpgradePlanFormatter.render(plan))
        }
    }

    struct Next: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "next", abstract: "Start the installed release of MariaDB on this host, if it is its turn.",
            discussion: """
                A leader hands over first. The command returns when the database has caught up, and names the next host. If it is \
                interrupted, run it again.
                """)

        @OptionGroup var options: ConfigFileOption
        @Flag(help: "Do not ask for confirmation.") var yes = false
        @Flag(help: "Print the plan as JSON when done, and nothing else.") var json = false

        func run() async throws {
            let step = HostUpgradeRunner(
                api: try LocalAgentClient(options.load()), needsConfirmation: !yes, isQuiet: json)
            let plan = try await step.run()
            if json { try plan.printAsJSON() }
        }
    }
}

/// Runs `wolfscale upgrade next`. Each step checks the state first, so it can be interrupted and rerun.
struct HostUpgradeRunner {
    let api: LocalAgentClient
    var needsConfirmation = true
    var isQuiet = false

    /// How long to wait for a database. It is long because `mariadb-upgrade` checks every table.
    private static let databaseTimeout = Duration.seconds(3_600)
    /// How long an agent may take to detect a newly installed package.
    private static let packageDetectionDelay = Duration.seconds(3)

    private var follower: JobFollower { JobFollower(isQuiet: isQuiet, interval: .milliseconds(250)) }

    func plan() async throws -> UpgradePlan { try Self.plan(for: await api.cluster()) }

    private static func plan(for cluster: ClusterStatus) throws(CLIError) -> UpgradePlan {
        if cluster.bridge == true {
            throw CLIError(
                "the agent does not run the Galera nodes. Upgrade them as usual, and the agents one after another"
            )
        }
        return UpgradePlan(cluster)
    }

    /// Upgrades this host if it is next, and returns the remaining plan.
    func run() async throws -> UpgradePlan {
        let own = try await api.status().node.id
        let plan = try await settledPlan(own)
        guard let host = plan.next, host.id == own, plan.needsRestart(own) else {
            report(Self.nextSteps(plan))
            return plan
        }
        try confirm(host, of: plan)
        if host.leads, plan.hosts.count(where: { $0.role.hasDatabase }) > 1 { try await transferLeadership(own) }
        report("restarting the database of \(own) with MariaDB \(host.software?.installed ?? "?")")
        try await api.send(.post, "/cluster/restart-database")
        let committed = try await api.status().log.committed
        try await awaitDatabase(own, through: committed)
        let deadline = ContinuousClock.now + Self.packageDetectionDelay
        let after: UpgradePlan = try await follower.follow {
            try await self.plan()
        } assess: {
            $0.needsRestart(own) && .now < deadline ? .running(nil) : .ended($0)
        }
        guard let now = after.hosts.first(where: { $0.id == own }), !after.needsRestart(own) else {
            throw CLIError(
                "MariaDB runs on \(own), but not as it should. See why in the agent's log (journalctl -u wolfscale), then run this again"
            )
        }
        report("\(own) runs MariaDB \(now.software?.mariadb ?? "?")")
        report(Self.nextSteps(after))
        return after
    }

    private static func nextSteps(_ plan: UpgradePlan) -> String {
        plan.next.map { UpgradePlanFormatter.toDo($0, isNext: true) }
            ?? "All members run the same releases. There is nothing more to do."
    }

    // MARK: Waiting for the cluster

    /// Waits until no member is recovering, and returns the plan. Throws if a member needs intervention.
    private func settledPlan(_ own: String) async throws -> UpgradePlan {
        let (begun, deadline) = (ContinuousClock.now, ContinuousClock.now + Self.databaseTimeout)
        return try await follower.follow {
            try await api.cluster()
        } assess: { cluster in
            let plan: UpgradePlan = try Self.plan(for: cluster)
            if let obstacle = plan.obstacles.first(where: { !$0.isTransient }) ?? plan.obstacles.first {
                guard obstacle.isTransient, ContinuousClock.now < deadline else {
                    throw CLIError(
                        "no host may be interrupted now. \(obstacle.member): \(obstacle.reason)".addingRemedy(
                            "Run this command again when `wolfscale upgrade plan` lists no obstacle"))
                }
                return .running("waiting for \(obstacle.member): \(obstacle.reason)")
            }
            let isNext: Bool = plan.next?.id == own && plan.needsRestart(own)
            return isNext || .now - begun > Self.packageDetectionDelay ? .ended(plan) : .running(nil)
        }
    }

    // MARK: Restarting the database

    private func confirm(_ host: UpgradePlan.Host, of plan: UpgradePlan) throws {
        guard needsConfirmation else { return }
        var text = "The database of \(host.id) will be restarted, which ends the connections to it."
        if host.leads {
            text +=
                plan.hosts.count(where: { $0.role.hasDatabase }) > 1
                ? " \(host.id) leads: another member takes over first, and writes pause for a moment."
                : " It is the only one: nobody can read or write meanwhile."
        }
        try ConfirmationPrompt.ask(text)
    }

    private func transferLeadership(_ own: String) async throws {
        let body = try await api.send(.post, "/cluster/switchover", body: SwitchoverRequest(), timeout: .seconds(90))
        let result = try api.decode(SwitchoverResult.self, from: body)
        guard result.leaderID != own else {
            throw CLIError("\(own) still leads, so its database was not restarted; run this again")
        }
        report("\(result.leaderID) leads" + (result.pauseMS.map { "; writes paused for \($0) ms" } ?? ""))
        try await awaitDatabase(own, through: .zero)
    }

    /// Waits until the local database serves in its role and has applied the log through `lsn`.
    private func awaitDatabase(_ own: String, through lsn: LSN) async throws {
        let deadline = ContinuousClock.now + Self.databaseTimeout
        try await follower.follow {
            (try await api.status(), try await api.cluster())
        } assess: { status, cluster -> JobFollower.Progress<Void> in
            let member = cluster.members.first { $0.id == own }
            let serves = status.database.state == (status.raft.state == "leader" ? "primary" : "replica")
            let due: LSN = min(lsn, status.delay?.releasedLSN ?? lsn)
            if serves, member?.state == .active, member?.software?.mariadb != nil, status.log.applied >= due {
                return .ended(())
            }
            guard .now < deadline else {
                throw CLIError("the database of \(own) is not back yet; see `wolfscale status`, then run this again")
            }
            return .running(member?.condition.map { "\(own): \($0.sentence)" })
        }
    }

    private func report(_ text: String) { if !isQuiet { print(text) } }
}
