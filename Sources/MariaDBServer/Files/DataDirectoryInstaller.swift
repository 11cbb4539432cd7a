import Config
import Foundation
import Glibc
import Platform

/// Makes the files of a new database, as the server that will use them needs them.
package struct DataDirectoryInstaller {
    let directory: String
    let temporary: String
    let log: String
    let options: ServerOptions

    package init(directory: String, temporary: String, log: String, options: ServerOptions) {
        self.directory = directory
        self.temporary = temporary
        self.log = log
        self.options = options
    }

    /// Beginnings of the options that decide about files for good, or without which the server cannot read them.
    private static let lasting = [
        "innodb_page_size", "innodb_data_file_path", "innodb_undo_", "innodb_checksum_algorithm", "innodb_encrypt",
        "lower_case_table_names", "aria_encrypt", "aria_log_", "plugin_load", "plugin_dir", "file_key_management",
        "hashicorp_key_management", "aws_key_management",
    ]
    private static let zones = "/usr/share/zoneinfo"

    package func run() throws {
        var arguments = [
            "--no-defaults", "--datadir=\(directory)", "--auth-root-authentication-method=socket",
            "--auth-root-socket-user=root",
            // A server that starts deletes all temporary tables in that folder, those of other servers on the host too.
            "--tmpdir=\(temporary)",
            "--skip-test-db", "--skip-name-resolve",
        ]
        // Without `--rpm`, `--user` also takes over the host's PAM helper, which breaks PAM logins at other servers on the host.
        if let user = options.user { arguments += ["--user=\(user)", "--rpm"] }
        try ServerProgram.run(try ServerProgram.require("mariadb-install-db"), arguments + Self.lasting(options.extra))
        if Self.needsTimeZones(options.value(of: "default_time_zone")) { try fillTimeZones() }
    }

    static func lasting(_ lines: [String]) -> [String] {
        lines.map(OptionLine.init(_:)).filter { lasting.contains(where: $0.name.hasPrefix) }.map(\.argument)
    }

    /// `SYSTEM` and offsets as `+01:00` need no tables.
    static func needsTimeZones(_ zone: String?) -> Bool {
        guard let first = zone?.trimmingCharacters(in: ["'", "\""]).first else { return false }
        return first.isLetter && zone?.uppercased() != "SYSTEM"
    }

    /// A server does not start in a time zone that its tables lack.
    private func fillTimeZones() throws {
        let statements = directory + ".time-zones.sql"
        defer { unlink(statements) }
        try ServerProgram.run(try ServerProgram.require("mariadb-tzinfo-to-sql"), [Self.zones], output: statements)
        var text = "USE mysql;\n"
        text += try String(contentsOfFile: statements, encoding: .utf8)
        try DurableFile.write(text, to: statements)
        let input = open(statements, O_RDONLY | O_CLOEXEC)
        guard input >= 0 else { throw ControlError.cannotStart("cannot read \(statements)") }
        defer { close(input) }
        var arguments = [
            try ServerProgram.require("mariadbd"), "--no-defaults", "--bootstrap", "--datadir=\(directory)",
            "--tmpdir=\(temporary)",
        ]
        if let user = options.user { arguments.append("--user=\(user)") }
        let child = try ChildProcess.spawn(arguments + Self.lasting(options.extra), log: log, input: Descriptor(input))
        guard ChildProcess.wait(for: child) == 0 else {
            throw ControlError.cannotStart("the time zones could not be loaded; see \(log)")
        }
    }
}

/// Moves the files of a server whose data stays on its disk into a folder of their own. Copies of other members' data are made beside
/// them, and neither a mount point nor a folder of root's has a place for that.
package enum OwnDisk {
    // No schema has a folder with a hyphen in its name.
    private static let name = "wolfscale-data"

    /// - Returns: where the files are now.
    package static func moveDown(_ directory: String) throws -> String {
        let files = FileManager.default
        let folder = directory + "/" + name
        let found = try files.contentsOfDirectory(atPath: directory)
        try DurableFile.makeDirectory(folder)
        // That one belongs to the file system.
        for entry in found where entry != "lost+found" {
            try DurableFile.move(directory + "/" + entry, to: folder + "/" + entry)
        }
        return folder
    }

    /// Undoes it; does nothing where nothing was moved.
    package static func moveUp(_ directory: String) throws {
        let files = FileManager.default
        let folder = directory + "/" + name
        guard files.fileExists(atPath: folder) else { return }
        for entry in try files.contentsOfDirectory(atPath: folder) {
            try DurableFile.move(folder + "/" + entry, to: directory + "/" + entry)
        }
        try files.removeItem(atPath: folder)
    }

    /// Whether `folder` is where ``moveDown(_:)`` has put the files of `directory`.
    package static func isFolder(_ folder: String, of directory: String) -> Bool { folder == directory + "/" + name }
}
