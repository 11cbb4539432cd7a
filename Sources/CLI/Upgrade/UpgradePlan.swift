import APIModel
import ClusterCore
import Probes

/// A rolling upgrade, derived from the members' status: the order of hosts, their steps and what blocks them.
struct UpgradePlan: Equatable, Sendable {
    enum Step: String, Sendable, Encodable {
        case installAgent = "install_agent"
        case installMariaDB = "install_mariadb"
        /// Restart the database, because the installed release of MariaDB differs from the running one.
        case restart
    }

    struct Host: Equatable, Sendable, Encodable {
        enum CodingKeys: CodingKey { case id, leads, state, software, steps, commands, problem }

        var id: String
        var role: Role
        var leads: Bool
        var state: MemberHealthState
        /// The member's software versions; nil if it does not report them.
        var software: MemberSoftwareVersions?
        var steps: [Step]
        /// The shell commands that upgrade this host.
        var commands: [String]
        /// Why the MariaDB release that is installed on the host must not be started.
        var problem: String?
    }

    /// A member that is not active. No other host may be interrupted meanwhile.
    struct BlockingMember: Equatable, Sendable, Encodable {
        enum CodingKeys: CodingKey { case member, reason }

        var member: String
        var reason: String
        /// Whether the agents will resolve the condition automatically.
        var isTransient: Bool
    }

    /// The hosts in upgrade order: learners and witnesses, then followers, then the leader.
    var hosts: [Host]
    var obstacles: [BlockingMember]
    var warnings: [String]
    /// Until when an upgrade can be undone, and how.
    var rollbackAdvice: String

    /// The first host with pending upgrade steps; nil if all run the same releases.
    var next: Host? { hosts.first { !$0.steps.isEmpty } }

    func needsRestart(_ id: String) -> Bool { hosts.contains { $0.id == id && $0.steps.contains(.restart) } }

    init(_ cluster: ClusterStatus) {
        let goal = TargetVersions(cluster.members)
        hosts = cluster.members
            .map { member in
                let problem = Self.problem(member.software)
                let steps = Self.steps(member, goal, hasProblem: problem != nil)
                return Host(
                    id: member.id, role: member.role, leads: member.id == cluster.leaderID, state: member.state,
                    software: member.software, steps: steps,
                    commands: UpgradeCommands(for: member.software).commands(for: steps),
                    problem: problem)
            }
            .sorted { Self.rank($0) < Self.rank($1) }
        obstacles = Self.obstacles(cluster.members)
        warnings = Self.warnings(cluster.members)
        rollbackAdvice = UpgradeRollbackPlan.describe(hosts)
    }

    private static func rank(_ host: Host) -> Int {
        let part = host.leads ? 2 : host.role == .voter ? 1 : 0
        // Upgraded hosts sort first, then those that only need a restart.
        let progress = host.steps.isEmpty ? 0 : host.steps == [.restart] ? 1 : 2
        return part * 3 + progress
    }

    // MARK: One host

    /// The versions to upgrade to: the newest that any member has.
    private struct TargetVersions {
        var agent: ServerVersion?
        var mariadb: ServerVersion?

        init(_ members: [MemberStatus]) {
            let software = members.compactMap(\.software)
            agent = software.compactMap { ServerVersion($0.agent) }.max()
            let installed = software.filter { UpgradePlan.problem($0) == nil }.compactMap(\.installedVersion)
            mariadb = (software.compactMap(\.runningVersion) + installed).max()
        }
    }

    private static func steps(_ member: MemberStatus, _ goal: TargetVersions, hasProblem: Bool) -> [Step] {
        guard let software = member.software else { return member.state == .offline ? [] : [.installAgent] }
        var steps: [Step] = []
        if let agent = ServerVersion(software.agent), let newest = goal.agent, agent < newest {
            steps.append(.installAgent)
        }
        guard let running = software.runningVersion, let newest = goal.mariadb else { return steps }
        let installed = software.installedVersion ?? running
        if hasProblem || max(installed, running) < newest {
            steps.append(.installMariaDB)
        } else if installed > running || software.hasOldTables {
            steps.append(.restart)
        }
        return steps
    }

    private static func problem(_ software: MemberSoftwareVersions?) -> String? {
        guard let installed = software?.installedVersion, let running = software?.runningVersion, installed != running
        else { return nil }
        if installed.series < running.series {
            return
                """
                MariaDB \(installed.series) is installed, and cannot read the files of MariaDB \(running.series); \
                install \(running) or later there
                """
        }
        if installed < running {
            return
                """
                MariaDB \(installed) is installed, and older than \(running), which runs; install \(running) or \
                later there
                """
        }
        if !ServerVersion.Series.accepted.contains(installed.series) {
            let list = ServerVersion.Series.accepted.map(\.description).joined(separator: ", ")
            return
                "MariaDB \(installed.series) is installed, which this WolfScale does not support. Choose from \(list)"
        }
        return installed.truncatesUnacknowledgedTail ? nil : "MariaDB \(installed) is installed, which \(tooOld)"
    }

    private static let tooOld =
        "is too old: after a crash it keeps writes that no majority has. 10.6.19, 10.11.9 and 11.4.3 are the first that do not"

    // MARK: The cluster

    private static func obstacles(_ members: [MemberStatus]) -> [BlockingMember] {
        let voters = members.filter(\.role.votes)
        // A lagging learner does not block the upgrade, but one whose database is restarting does.
        let inactive = members.filter { $0.state != .active && ($0.role.votes || $0.state == .syncing) }
        let answering = voters.count { $0.state != .offline }
        let isLast = voters.count > 2 && answering - 1 < voters.count / 2 + 1
        return inactive.map { member in
            var reason = member.condition?.sentence ?? "it is \(member.state.rawValue)"
            if member.state == .offline {
                reason = "it is offline; start its agent"
                if isLast { reason += ". If one more host stopped, no majority would be left to take writes" }
            }
            return BlockingMember(member: member.id, reason: reason, isTransient: member.state.isTransient)
        }
    }

    private static func warnings(_ members: [MemberStatus]) -> [String] {
        let old: [String] = members.compactMap { member in
            guard let running = member.software?.runningVersion, !running.truncatesUnacknowledgedTail else {
                return nil
            }
            return "\(member.id) runs MariaDB \(running), which \(tooOld)"
        }
        let targets: [ServerVersion.Series] = members.compactMap(\.software).compactMap { software in
            guard problem(software) == nil, let series = software.installedVersion?.series else { return nil }
            return series == software.runningVersion?.series || ServerVersion.Series.tested.contains(series)
                ? nil : series
        }
        return old
            + Set(targets).sorted().map {
                "MariaDB \($0) was not tested with this WolfScale, so try the upgrade on a staging copy first"
            }
    }
}

extension MemberSoftwareVersions {
    var runningVersion: ServerVersion? { mariadb.flatMap { ServerVersion($0) } }
    var installedVersion: ServerVersion? { installed.flatMap { ServerVersion($0) } }
    /// Whether the system tables are from an older series, which means that `mariadb-upgrade` failed.
    var hasOldTables: Bool {
        guard let tables = tables.flatMap({ ServerVersion($0) }), let running = runningVersion else { return false }
        return tables.series < running.series
    }
}

extension MemberHealthState {
    /// Whether a member in this state becomes active without intervention.
    fileprivate var isTransient: Bool {
        switch self {
        case .lagging, .syncing, .joining, .rebuilding, .repairing: true
        case .active, .offline, .needsProvision, .diverged, .stalled: false
        }
    }
}

/// Explains how to roll back a MariaDB upgrade. A server cannot read a newer series' files, and is never rebuilt from
/// one, so a member of the older series must remain.
enum UpgradeRollbackPlan {
    static func describe(_ hosts: [UpgradePlan.Host]) -> String {
        let running = hosts.compactMap { host in
            host.software?.runningVersion.map { (id: host.id, series: $0.series) }
        }
        guard let oldest = running.map(\.series).min(), let newest = running.map(\.series).max() else {
            return "No member says which MariaDB it runs."
        }
        if oldest < newest {
            let new = running.filter { $0.series > oldest }.map(\.id).sorted().joined(separator: ", ")
            let old = running.filter { $0.series == oldest }.map(\.id).sorted()
            let left =
                old.count == 1 ? "\(old[0]) is the last one that does." : "\(old.joined(separator: ", ")) still do."
            return
                "You can go back as long as one member runs MariaDB \(oldest). \(left) To take a host back (\(new)), install "
                + "MariaDB \(oldest) there and run `sudo systemctl restart wolfscale`. The agent then replaces its database by a copy "
                + "of a member with MariaDB \(oldest)."
        }
        let waiting = hosts.compactMap { $0.software?.installedVersion?.series }.filter { $0 > newest }.max()
        if let waiting {
            return
                "You can go back: no database was opened by MariaDB \(waiting) yet. To go back now, install MariaDB \(newest) again."
        } else {
            return
                "You can go back to another release of MariaDB \(newest): install it and run `sudo systemctl restart wolfscale`. "
                + "There is no way back to an earlier series, except a backup that was made with it."
        }
    }
}
