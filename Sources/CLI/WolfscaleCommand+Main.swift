import ArgumentParser
import Cryptography
import Platform

extension WolfscaleCommand {
    static func main() async {
        OpenSSL.start()
        let arguments: [String] = Array(CommandLine.arguments.dropFirst())
        if let help = HelpOverview(arguments: arguments, host: .current) { return print(help.text) }
        if let mistake = CommandTree.mistake(in: arguments) {
            printError("Error: \(mistake)")
            exit(withError: ExitCode.validationFailure)
        }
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
