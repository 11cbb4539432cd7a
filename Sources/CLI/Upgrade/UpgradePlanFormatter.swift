import APIModel
import ClusterCore
import Foundation

enum UpgradePlanFormatter {
    static func render(_ plan: UpgradePlan) -> String {
        var parts = [table(plan)]
        if let next = plan.next {
            parts += plan.hosts.filter { !$0.steps.isEmpty }.map { Self.toDo($0, isNext: $0.id == next.id) }
        } else {
            parts.append(beginning(plan))
        }
        if !plan.obstacles.isEmpty {
            parts.append(
                "No host may be interrupted now:\n"
                    + plan.obstacles.map { "    \($0.member): \($0.reason)" }.joined(separator: "\n"))
        }
        if !plan.warnings.isEmpty { parts.append(plan.warnings.joined(separator: "\n")) }
        return (parts + [plan.rollbackAdvice]).joined(separator: "\n\n")
    }

    private static func table(_ plan: UpgradePlan) -> String {
        var table = TextTable(["HOST", "ROLE", "STATE", "WOLFSCALE", "MARIADB", "INSTALLED"])
        for host in plan.hosts {
            table.add([
                host.id, host.leads ? "leader" : host.role.rawValue, host.state.rawValue, host.software?.agent ?? "?",
                host.software?.mariadb ?? "-", host.software?.installed ?? "-",
            ])
        }
        return table.render()
    }

    static func toDo(_ host: UpgradePlan.Host, isNext: Bool) -> String {
        let heading = isNext ? "Next, on \(host.id):" : "Then, on \(host.id):"
        return ([heading] + host.commands.map { "    " + $0 } + [host.problem.map { "    (\($0))" }].compactMap { $0 })
            .joined(separator: "\n")
    }

    private static func beginning(_ plan: UpgradePlan) -> String {
        let order = plan.hosts.map(\.id).joined(separator: ", ")
        let example = plan.hosts.first { $0.software?.mode == "attached" } ?? plan.hosts.first
        let commands = UpgradeCommands(for: example?.software)
        return """
            All members run the same releases. To upgrade, go from host to host in this order: \(order).
            For MariaDB, run there:
            \(commands.mariaDB.map { "    " + $0 }.joined(separator: "\n"))
            For WolfScale, run there:
                \(commands.agent)
            """
    }
}

/// The upgrade plan as `--json` prints it.
extension UpgradePlan: Encodable {
    private enum CodingKeys: String, CodingKey {
        case next, hosts, obstacles, warnings
        case rollbackAdvice = "way_back"
    }

    func encode(to encoder: any Encoder) throws {
        var fields = encoder.container(keyedBy: CodingKeys.self)
        try fields.encodeIfPresent(next?.id, forKey: .next)
        try fields.encode(hosts, forKey: .hosts)
        try fields.encode(obstacles, forKey: .obstacles)
        try fields.encode(warnings, forKey: .warnings)
        try fields.encode(rollbackAdvice, forKey: .rollbackAdvice)
    }
}
