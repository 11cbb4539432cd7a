import ArgumentParser
import Cryptography
import Platform

@main
struct WolfscaleCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "wolfscale", abstract: "Replication agent for MariaDB and Galera.", version: AgentVersion.text,
        subcommands: [
            InitCommand.self, StartCommand.self, JoinCommand.self, StatusCommand.self, HealthCommand.self,
            InfoCommand.self, ExplainCommand.self,
            ValidateCommand.self, MembersCommand.self, SwitchoverCommand.self, RebuildCommand.self, PauseCommand.self,
            ResumeCommand.self, DelayCommand.self, DrillCommand.self, BridgeCommand.self, WALCommand.self,
            BackupCommand.self,
            RestoreCommand.self,
            RecoverCommand.self, UpgradeCommand.self, VerifyCommand.self, ImportCommand.self, ReleaseCommand.self,
            OrphansCommand.self, CertCommand.self, KeysCommand.self, TokenCommand.self, ProxyCommand.self,
            SQLCommand.self,
        ])

    static func main() async {
        OpenSSL.start()
        do {
            var command: any ParsableCommand = try parseAsRoot()
            if var command = command as? any AsyncParsableCommand { try await command.run() } else { try command.run() }
        } catch let thrown {
            let error: any Error = thrown.readable
            let message: String = fullMessage(for: error)
            guard message != message.escapingControlCharacters(keepsLayout: true) else { exit(withError: error) }
            printError(message)
            exit(withError: exitCode(for: error))
        }
    }
}
