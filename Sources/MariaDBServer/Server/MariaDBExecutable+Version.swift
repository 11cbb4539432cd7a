import Platform
import Probes

/// Which release of MariaDB is installed, and whether the agent can run it safely.
extension MariaDBExecutable {
    package static func version(of server: String) -> ServerVersion? {
        standardOutput(of: server, ["--version"]).flatMap { ServerVersion(programOutput: $0) }
    }

    package static func check(_ server: String) -> DiagnosticCheck {
        guard let version = version(of: server) else {
            return DiagnosticCheck(
                "mariadbd", .failed,
                """
                \(server) --version gave no version of MariaDB; run that command to see why, and reinstall the MariaDB \
                server if it fails
                """)
        }
        return check(server, version)
    }

    static func check(_ server: String, _ version: ServerVersion) -> DiagnosticCheck {
        guard version.truncatesUnacknowledgedTail else {
            return DiagnosticCheck(
                "mariadbd", .failed,
                "\(server) is MariaDB \(version), which is too old: after a crash it keeps writes that no majority has. Install "
                    + "10.6.19, 10.11.9, 11.4.3 or a later release")
        }
        return DiagnosticCheck("mariadbd", .ok, "\(server) is MariaDB \(version)")
    }
}
