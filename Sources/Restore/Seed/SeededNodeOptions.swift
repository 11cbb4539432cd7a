import Foundation
import Galera
import Platform

/// The options of the node that is being seeded: where it expects its files, and whether it can read the copy.
package struct SeededNodeOptions: Sendable {
    /// Files that an option can place outside the data directory.
    struct Placement: Sendable {
        let option: String
        /// Matches the whole names of the files.
        let pattern: String
        /// An absolute path.
        let directory: String

        func includes(_ name: String) -> Bool {
            name.range(of: "^(\(pattern))$", options: .regularExpression) != nil
        }
    }

    /// Nil if no option file of this host is about the data directory.
    private let options: [OptionFileLine]?
    private let dataDirectory: String

    private static let defaultDataDirectory: String = "/var/lib/mysql"
    private static let defaultSystemTablespace: String = "ibdata1:12M:autoextend"
    private static let directoryOptions: [(option: String, pattern: String)] = [
        ("innodb_log_group_home_dir", "ib_logfile[0-9]+"), ("innodb_undo_directory", "undo[0-9]{3}"),
        ("aria_log_dir_path", "aria_log_control|aria_log[.][0-9]+"),
    ]

    init(_ options: [OptionFileLine]?, dataDirectory: String) {
        self.options = options
        self.dataDirectory = dataDirectory
    }

    /// Reads the options as the server does.
    ///
    /// - Parameter defaultsFile: Nil for the standard option files, which count only if they name this data directory.
    package init(of dataDirectory: String, defaultsFile: String?) throws(CLIError) {
        let arguments: [String] = (defaultsFile.map { ["--defaults-file=" + $0] } ?? []) + ["--mysqld"]
        let printed: String? = MariaDBExecutable.find("my_print_defaults").flatMap {
            MariaDBExecutable.standardOutput(of: $0, arguments)
        }
        let options: [OptionFileLine]? = printed?.split(separator: "\n").filter { $0.hasPrefix("--") }
            .map { OptionFileLine(argument: String($0.dropFirst(2))) }
        let named: String? = options?.last { $0.name == "datadir" }?.value
        let isSame: Bool = Self.resolved(named ?? Self.defaultDataDirectory) == Self.resolved(dataDirectory)
        if let defaultsFile {
            guard options != nil, FileManager.default.isReadableFile(atPath: defaultsFile) else {
                throw CLIError(
                    "cannot read \(defaultsFile); see `my_print_defaults \(arguments.joined(separator: " "))`")
            }
            if let named, !isSame {
                throw CLIError(
                    "\(defaultsFile) has datadir=\(named), not \(dataDirectory); correct --datadir or --defaults-file")
            }
        }
        self.init(isSame || defaultsFile != nil ? options : nil, dataDirectory: dataDirectory)
    }

    /// The options as the lines of an option file.
    var lines: [String] { (options ?? []).map(\.description) }

    // MARK: Where the files go

    /// The files that do not belong at the top of the data directory.
    var placements: [Placement] {
        let others: [Placement] = Self.directoryOptions.map {
            Placement(option: $0.option, pattern: $0.pattern, directory: absolute(value(of: $0.option) ?? "."))
        }
        return (others + systemTablespace).filter { Self.resolved($0.directory) != Self.resolved(dataDirectory) }
    }

    private var systemTablespace: [Placement] {
        let home: String = value(of: "innodb_data_home_dir") ?? "."
        let files: [Substring] = (value(of: "innodb_data_file_path") ?? Self.defaultSystemTablespace)
            .split(separator: ";").map { $0.prefix { $0 != ":" } }
        return files.map { file in
            let path: URL = URL(
                fileURLWithPath: absolute(file.hasPrefix("/") || home.isEmpty ? "\(file)" : "\(home)/\(file)"))
            return Placement(
                option: file.contains("/") ? "innodb_data_file_path" : "innodb_data_home_dir",
                pattern: NSRegularExpression.escapedPattern(for: path.lastPathComponent),
                directory: path.deletingLastPathComponent().path)
        }
    }

    // MARK: What the administrator must do

    /// What to do before the node starts on a copy with these settings.
    func advice(for source: SiteServerSettings) -> [String] {
        guard options != nil else {
            return [
                """
                this host's option files are not about \(dataDirectory), so all files are in that directory. If the \
                node sets innodb_log_group_home_dir, innodb_undo_directory, innodb_data_home_dir or aria_log_dir_path, \
                move ib_logfile0, undo0*, ibdata* or aria_log* there. With --defaults-file, this command does that
                """
            ]
        }
        let defaults: [(name: String, value: String)] = [
            ("innodb_page_size", "16384"), ("innodb_data_file_path", Self.defaultSystemTablespace),
            ("lower_case_table_names", "0"),
        ]
        var advice: [String] = defaults.compactMap { name, usual in
            let own: String = value(of: name) ?? usual
            guard let copied = source.values[name], Self.layout(copied) != Self.layout(own) else { return nil }
            return "the copy needs \(name)=\(copied), and this node has \(own). Set it on all nodes of this site"
        }
        if let plugin = source.keyPlugin, source.isEncrypted, !plugin.isLoaded(by: lines) {
            advice.append(
                "the copy is encrypted. On all nodes of this site, set plugin_load_add=\(plugin.name), with the "
                    + "source's keys")
        }
        if let binlog = value(of: "log_bin_index") ?? value(of: "log_bin"),
            case let index = absolute(binlog.hasSuffix(".index") ? binlog : binlog + ".index"),
            !index.hasPrefix(dataDirectory + "/"), FileStatus(index) != nil
        {
            advice.append("\(index) lists binlogs of the node's earlier data. Move it and those binlogs elsewhere")
        }
        return advice
    }

    /// A value without what two servers on the same files may spell differently: directories, units and growth limits.
    private static func layout(_ value: String) -> [String] {
        value.split(separator: ";").flatMap { file in
            file.split(separator: ":").prefix(2).prefix(file.contains(":autoextend") ? 1 : 2).map { field in
                guard let size = field.lowercased().wholeMatch(of: /([0-9]{1,9})([kmg])/), let number = UInt64(size.1)
                else { return String(field.split(separator: "/").last ?? "") }
                return "\(number << (size.2 == "k" ? 10 : size.2 == "m" ? 20 : 30))"
            }
        }
    }

    private func value(of name: String) -> String? { options?.last { $0.name == name }?.value }

    private func absolute(_ path: String) -> String {
        URL(fileURLWithPath: path.hasPrefix("/") ? path : "\(dataDirectory)/\(path)").standardizedFileURL.path
    }

    private static func resolved(_ path: String) -> String { URL(fileURLWithPath: path).resolvingSymlinksInPath().path }
}
