import ArgumentParser
import ClusterCore
import Foundation

struct UpgradeCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "upgrade", abstract: "Upgrade MariaDB and the agents, host by host, while writes go on.",
        subcommands: [Plan.self, Next.self], defaultSubcommand: Plan.self)

    struct Plan: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "plan", abstract: "Say which host comes next, what to run there, and what stands in the way.")

        @OptionGroup var options: ConfigurationOptions
        @Flag(help: "Print the plan as JSON.") var json = false

        func run() async throws {
            let plan = try await UpgradeStep(api: LocalAPI(options.load())).plan()
            if json { return try plan.record.printAsJSON() }
            print(UpgradeReport.render(plan))
        }
    }

    struct Next: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "next", abstract: "Start the installed release of MariaDB on this host, if it is its turn.",
            discussion: """
                A leader hands over first. The command returns when the database has caught up, and names the next host. If it is \
                interrupted, run it again.
                """)

        @OptionGroup var options: ConfigurationOptions
        @Flag(help: "Do not ask.") var yes = false
        @Flag(help: "Print the plan as JSON in the end, and nothing else.") var json = false

        func run() async throws {
            let step = UpgradeStep(api: try LocalAPI(options.load()), asks: !yes, isQuiet: json)
            let plan = try await step.run()
            if json { try plan.record.printAsJSON() }
        }
    }
}
