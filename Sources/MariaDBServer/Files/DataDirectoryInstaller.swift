import Config
import Foundation
import Glibc
import Platform

/// Creates a new data directory with `mariadb-install-db`, matching the options of the server that will use it.
package struct DataDirectoryInstaller {
    let directory: String
    let options: MariaDBOptionFileBuilder

    package init(directory: String, options: MariaDBOptionFileBuilder) {
        self.directory = directory
        self.options = options
    }

    /// Prefixes of the server options that fix the file format at installation, or are needed to read the files.
    private static let fileFormatOptions = [
        "innodb_page_size", "innodb_data_file_path", "innodb_undo_", "innodb_checksum_algorithm", "innodb_encrypt",
        "lower_case_table_names", "aria_encrypt", "aria_log_", "plugin_load", "plugin_dir", "file_key_management",
        "hashicorp_key_management", "aws_key_management",
    ]
    private static let zones = "/usr/share/zoneinfo"

    package func run() throws {
        var arguments = [
            "--no-defaults", "--datadir=\(directory)", "--auth-root-authentication-method=socket",
            "--auth-root-socket-user=root",
            // A starting server deletes all temporary tables in its tmpdir, even those of other servers.
            "--tmpdir=\(options.paths.temporary)",
            "--skip-test-db", "--skip-name-resolve",
        ]
        // Without `--rpm`, `--user` takes over the host's PAM helper, which breaks other servers' PAM logins.
        if let user = options.user { arguments += ["--user=\(user)", "--rpm"] }
        try MariaDBExecutable.run(
            try MariaDBExecutable.require("mariadb-install-db"), arguments + Self.fileFormatOptions(options.extra))
        if Self.needsTimeZones(options.value(of: "default_time_zone")) { try fillTimeZones() }
    }

    static func fileFormatOptions(_ lines: [String]) -> [String] {
        lines.map(OptionFileLine.init(_:)).filter { fileFormatOptions.contains(where: $0.name.hasPrefix) }.map(
            \.argument)
    }

    /// Whether `zone` needs the time zone tables. `SYSTEM` and offsets such as `+01:00` do not.
    static func needsTimeZones(_ zone: String?) -> Bool {
        guard let first = zone?.trimmingCharacters(in: ["'", "\""]).first else { return false }
        return first.isLetter && zone?.uppercased() != "SYSTEM"
    }

    /// Loads the time zone tables, because a server does not start with a default time zone that they lack.
    private func fillTimeZones() throws {
        let statements = directory + ".time-zones.sql"
        defer { unlink(statements) }
        try MariaDBExecutable.run(
            try MariaDBExecutable.require("mariadb-tzinfo-to-sql"), [Self.zones], output: statements)
        var text = "USE mysql;\n"
        text += try String(contentsOfFile: statements, encoding: .utf8)
        try DurableFile.write(text, to: statements)
        let input = open(statements, O_RDONLY | O_CLOEXEC)
        guard input >= 0 else { throw ServerControlError.cannotStart("cannot read \(statements)") }
        defer { close(input) }
        var arguments = [
            try MariaDBExecutable.require("mariadbd"), "--no-defaults", "--bootstrap", "--datadir=\(directory)",
            "--tmpdir=\(options.paths.temporary)",
        ]
        if let user = options.user { arguments.append("--user=\(user)") }
        let child = try ChildProcess.spawn(
            arguments + Self.fileFormatOptions(options.extra), log: options.paths.errorLog,
            input: BlockingFileDescriptor(input))
        guard ChildProcess.wait(for: child) == 0 else {
            throw ServerControlError.cannotStart("the time zones could not be loaded; see \(options.paths.errorLog)")
        }
    }
}

/// Moves the files of an adopted server that stay on their own disk into a subdirectory. A rebuild creates its copy
/// beside the data directory, which is impossible beside a mount point or in a directory owned by root.
package enum DatadirSubfolderMover {
    // The hyphen avoids a clash with a schema, whose directory names never contain one.
    private static let name = "wolfscale-data"

    /// Moves the contents of `directory` into the subdirectory, and returns its path.
    package static func moveDown(_ directory: String) throws -> String {
        let files = FileManager.default
        let folder = directory + "/" + name
        let found = try files.contentsOfDirectory(atPath: directory)
        try DurableFile.makeDirectory(folder)
        // `lost+found` belongs to the file system, and stays.
        for entry in found where entry != "lost+found" {
            try DurableFile.move(directory + "/" + entry, to: folder + "/" + entry)
        }
        return folder
    }

    /// Moves the files back out of the subdirectory, if it exists.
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
