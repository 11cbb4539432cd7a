import Config
import Foundation
import Platform

/// The `database.server_options` that make a managed server behave like an existing one.
struct AdoptedServerOptions {
    private let old: MariaDBSettingsSnapshot
    private let oldDirectory: String
    private let knownOptions: Set<String>
    private let installedPlugins: [String]
    /// The server options that have no system variable, in their original order.
    private var verbatim: [OptionFileLine]
    /// The system variables that are pinned to their values in the running server.
    var pinned: Set<String> = []
    /// The server options that have no system variable, and that a managed server must not have.
    private(set) var dropped: [OptionFileLine] = []

    private static let optionNames = [
        "time_zone": "default_time_zone", "tx_isolation": "transaction_isolation",
        "tx_read_only": "transaction_read_only",
    ]
    /// Variables that are pinned even at their defaults, because those differ between releases or in a managed server.
    private static let alwaysPinned: Set = [
        "character_set_server", "collation_server", "event_scheduler", "lower_case_table_names", "sql_mode",
    ]

    init(_ server: PreexistingMariaDB) throws {
        (old, oldDirectory) = (server.profile, server.dataDirectory)
        knownOptions = old.settable.union(MariaDBExecutable.optionNames(of: try MariaDBExecutable.require("mariadbd")))
        installedPlugins = try server.installedPlugins().map(\.name)
        verbatim = try server.loadedLibraries().map { OptionFileLine(name: "plugin_load_add", value: $0) }

        // The option file may have been edited since the start, so it gives only the names of variables, not their values.
        var named = old.configured.union(Self.alwaysPinned)
        for option in server.startOptions() where !option.name.hasPrefix("plugin_load") {
            let stem = String(option.name.trimmingPrefix(/skip_|enable_|disable_/))
            let names = [option.name, stem] + Self.optionNames.filter { $0.value == stem }.keys
            if let variable = names.first(where: { old.variables[$0] != nil }) {
                named.insert(variable)
            } else if ManagedVariablePolicy(stem) == .administrator {
                verbatim.append(option)
            } else if ManagedVariablePolicy(stem) != .layout {
                dropped.append(option)
            }
        }
        pinned = named.filter { isOption($0) && [.administrator, .agentDefault].contains(ManagedVariablePolicy($0)) }
    }

    func isOption(_ variable: String) -> Bool { knownOptions.contains(Self.optionName(of: variable)) }

    static func optionName(of variable: String) -> String { optionNames[variable] ?? variable }

    func lines(for paths: MariaDBPaths) -> [String] {
        let variables = pinned.map { name -> String in
            var option = OptionFileLine(name: Self.optionName(of: name), value: value(of: name, for: paths))
            // The server must still accept PROXY headers from the agent's proxy.
            if name == "proxy_protocol_networks", let networks = option.value, networks != "*" {
                option.value = ([networks] + MariaDBOptionFileBuilder.ownAddresses(old.variables["bind_address"] ?? ""))
                    .filter { !$0.isEmpty }.joined(separator: ",")
            }
            // Plugin options must be `loose`: a joining host starts once without the `mysql.plugin` rows that load the
            // plugin.
            option.isLoose = installedPlugins.contains(where: name.hasPrefix)
            return option.description
        }
        return verbatim.map(\.description) + Set(variables).sorted()
    }

    /// A variable's value in the running server, with paths rewritten for the new data directory.
    func value(of name: String, for paths: MariaDBPaths) -> String {
        let value = old.variables[name] ?? ""
        if inputFile(of: name) != nil {
            return (value.hasPrefix("FILE:") ? "FILE:" : "") + Self.copy(of: name, in: paths)
        }
        return value.replacing(oldDirectory + "/", with: paths.data + "/")
    }

    // MARK: Keys and certificates in the data directory

    /// Copies key and certificate files out of the data directory, because a rebuild replaces all of it.
    func copyFiles(to paths: MariaDBPaths) throws {
        for name in pinned {
            guard let file = inputFile(of: name) else { continue }
            try DurableFile.makeDirectory(paths.dataDirectory + Self.filesFolder)
            try DurableFile.write(Array(try Data(contentsOf: URL(filePath: file))), to: Self.copy(of: name, in: paths))
        }
    }

    static let filesFolder = "/server-files"
    private static let inputs: Set = [
        "ssl_ca", "ssl_cert", "ssl_crl", "ssl_key", "ft_stopword_file", "file_key_management_filename",
        "file_key_management_filekey",
    ]

    private static func copy(of name: String, in paths: MariaDBPaths) -> String {
        "\(paths.dataDirectory)\(filesFolder)/\(name)"
    }

    private func inputFile(of name: String) -> String? {
        guard Self.inputs.contains(name), let value = old.variables[name], !["", "(built-in)"].contains(value),
            name != "file_key_management_filekey" || value.hasPrefix("FILE:")
        else { return nil }
        let path = String(value.trimmingPrefix("FILE:"))
        if !path.hasPrefix("/") { return oldDirectory + "/" + path }
        return path.hasPrefix(oldDirectory + "/") ? path : nil
    }
}

/// Who decides the value of a variable or option in a managed server.
enum ManagedVariablePolicy {
    case administrator
    /// The agent has its own default, and keeps a value that was set explicitly.
    case agentDefault
    case replication
    /// The agent overrides the variable, and clients may notice.
    case agent
    /// The variable is a path, an address or runtime state. Addresses are compared separately.
    case layout

    init(_ name: String) {
        let isGuaranteed =
            name != "event_scheduler"
            && MariaDBOptionFileBuilder.guarantee.contains { OptionFileLine($0.option).name == name }
        if Self.layoutNames.contains(name) {
            self = .layout
        } else if Self.agentNames.contains(name) {
            self = .agent
        } else if isGuaranteed || Self.replicationPrefixes.contains(where: name.hasPrefix) {
            self = .replication
        } else {
            self = Self.defaultNames.contains(name) ? .agentDefault : .administrator
        }
    }

    private static let layoutNames: Set = [
        "aria_log_dir_path", "basedir", "bind_address", "console", "datadir", "defaults_extra_file", "defaults_file",
        "defaults_group_suffix", "gtid_binlog_pos", "gtid_binlog_state", "gtid_current_pos", "gtid_slave_pos",
        "innodb_data_home_dir", "innodb_log_group_home_dir", "innodb_undo_directory", "log_basename",
        "log_bin_basename",
        "log_bin_index", "log_error", "no_defaults", "pid_file", "port", "relay_log", "relay_log_basename",
        "relay_log_index",
        "report_port", "server_uid", "slave_load_tmpdir", "socket", "user", "wsrep_data_home_dir",
    ]
    private static let agentNames: Set = [
        "chroot", "grant_tables", "init_file", "read_only", "secure_timestamp", "skip_grant_tables", "skip_networking",
        "tmpdir",
    ]
    private static let replicationPrefixes = [
        "binlog_do_db", "binlog_ignore_db", "binlog_storage_engine", "gtid_", "log_bin", "master_info", "relay_log",
        "replicate_",
        "report_", "rpl_", "server_id", "slave_", "wsrep_",
    ]
    private static let defaultNames: Set = [
        "binlog_expire_logs_seconds", "expire_logs_days", "max_binlog_size", "max_connections", "max_relay_log_size",
        "proxy_protocol_networks", "back_log", "host_cache_size", "thread_cache_size", "open_files_limit",
        // Enabling the binlog changes these two variables. A pinned `version` would hide every later upgrade.
        "ignore_db_dirs", "version",
    ]
}
