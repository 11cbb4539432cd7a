import ArgumentParser
import Platform

@main
struct WolfscaleCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "wolfscale", abstract: "Replication agent for MariaDB and Galera.", version: AgentVersion.text,
        groupedSubcommands: [
            CommandGroup(
                name: "Everyday",
                subcommands: [
                    BridgeCommand.self, StatusCommand.self, SwitchoverCommand.self, FailoverCommand.self,
                    RepairCommand.self, ExplainCommand.self, BackupCommand.self, RestoreCommand.self,
                    VerifyCommand.self, DrillCommand.self,
                ]),
            CommandGroup(
                name: "Cluster",
                subcommands: [
                    InitCommand.self, StartCommand.self, JoinCommand.self, MembersCommand.self, RebuildCommand.self,
                    RecoverCommand.self, ImportCommand.self, ReleaseCommand.self,
                ]),
            CommandGroup(
                name: "Advanced",
                subcommands: [
                    HealthCommand.self, InfoCommand.self, ValidateCommand.self, UpgradeCommand.self, PauseCommand.self,
                    ResumeCommand.self, DelayCommand.self, OrphansCommand.self, WALCommand.self, CertCommand.self,
                    KeysCommand.self, TokenCommand.self, ProxyCommand.self, SQLCommand.self,
                ]),
        ])

}
