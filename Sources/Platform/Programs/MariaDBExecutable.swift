import Foundation

/// Finds and runs MariaDB's executables on this machine.
package enum MariaDBExecutable {
    /// Searches for an executable in `PATH`, then in `fallback`: by default, the server directories of Debian and Red Hat.
    package static func find(
        _ name: String, fallback: [String] = ["/usr/sbin", "/usr/local/sbin", "/usr/bin", "/usr/libexec"]
    ) -> String? {
        let path = ProcessInfo.processInfo.environment["PATH"] ?? ""
        let folders = path.split(separator: ":").map(String.init) + fallback
        return folders.map { "\($0)/\(name)" }.first { FileManager.default.isExecutableFile(atPath: $0) }
    }

    /// The names of the options that mariadbd accepts without plugins.
    package static func optionNames(of server: String) -> Set<String> {
        let lines = standardOutput(of: server, ["--no-defaults", "--verbose", "--help"])?.split(separator: "\n") ?? []
        return Set(
            lines.compactMap {
                $0.prefixMatch(of: /\s{2}(?:-., )?--([\w-]+)/).map { OptionFileLine(String($0.1)).name }
            })
    }

    /// mariadbd's error message for the first option that it rejects. It only parses the options, and does not start.
    package static func refusal(of options: [String], by server: String) -> String? {
        let arguments =
            ["--no-defaults"] + options.filter { !$0.isEmpty && !$0.hasPrefix("#") }.map { OptionFileLine($0).argument }
            + [
                "--verbose", "--help",
            ]
        guard !options.isEmpty,
            let (status, errors) = try? ChildProcess.capture([server] + arguments, outputFile: "/dev/null"), status != 0
        else { return nil }
        let line = errors.split(separator: "\n").last { $0.contains("[ERROR]") }
        return line.flatMap { $0.split(separator: "[ERROR] ", maxSplits: 1).last.map(String.init) }
    }

    /// What a program prints; nil if it fails.
    package static func standardOutput(of program: String, _ arguments: [String]) -> String? {
        let result = try? ChildProcess.capture([program] + arguments, includesErrors: false)
        return result?.status == 0 ? result?.text : nil
    }

    package static func require(_ name: String) throws(ServerControlError) -> String {
        if let path = MariaDBExecutable.find(name) { return path }
        throw ServerControlError.cannotStart(absence(of: name))
    }

    /// Reports that a program is missing on this host, and how to install it.
    package static func absence(of name: String) -> String {
        "\(name) is not installed on this host; \(LinuxFamily.current.installationAdvice(for: name))"
    }

    /// Runs a program until it exits. If it fails, the error includes its output.
    @discardableResult
    package static func run(_ program: String, _ arguments: [String], output: String? = nil) throws -> String {
        if let output { try DurableFile.write("", to: output) }
        let (status, text) = try ChildProcess.capture([program] + arguments, outputFile: output)
        guard status == 0 else {
            throw ServerControlError.commandFailed("\(program) failed (\(status)): \(text.suffix(600))")
        }
        return text
    }
}
