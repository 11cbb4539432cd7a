import Channels
import ClusterCore
import Foundation
import MariaDBClient
import Platform

/// The paths of a managed server's files, all under `node.data_dir`.
package struct MariaDBPaths: Sendable {
    /// The longest path of a Unix socket that SwiftNIO accepts. Linux itself allows four bytes more.
    package static let socketBytesMax: Int = 103

    package let dataDirectory: String

    package init(dataDirectory: String) { self.dataDirectory = dataDirectory }

    package var data: String { dataDirectory + "/mariadb" }
    /// The real location of the server's data directory. An adopted server's may be on another disk, behind a symlink.
    package var files: String {
        do {
            let target = try FileManager.default.destinationOfSymbolicLink(atPath: data)
            return URL(fileURLWithPath: target, relativeTo: URL(fileURLWithPath: dataDirectory + "/")).path
        } catch { return data }
    }
    package var run: String { dataDirectory + "/run" }
    package var socket: String { run + "/mariadbd.sock" }
    package var pidFile: String { run + "/mariadbd.pid" }
    package var optionFile: String { run + "/mariadbd.cnf" }
    /// The file of SQL statements that the server executes at each start.
    package var initFile: String { run + "/init.sql" }
    /// The option file with the credentials for `mariadb-backup`.
    package var backupOptionFile: String { run + "/backup.cnf" }
    /// The option file with the credentials for `mariadb-upgrade`.
    package var upgradeOptionFile: String { run + "/upgrade.cnf" }
    /// The staging directory for a copy of another member's data during a rebuild.
    package var copy: String { files + ".copy" }
    /// The previous data directory after a rebuild. It is removed once the copy replicates from the log.
    package var replaced: String { files + ".replaced" }
    package var errorLog: String { dataDirectory + "/mariadbd.err" }
    package var temporary: String { run + "/tmp" }
    /// The `SYSTEM` time zone of a server that restores another host's backup. Other servers lack this file.
    package var timeZone: String { dataDirectory + "/localtime" }
    /// What precedes the server's command line, so that it uses ``timeZone`` if that exists.
    package var timeZonePrefix: [String] {
        FileManager.default.fileExists(atPath: timeZone) ? ["/usr/bin/env", "TZ=:" + timeZone] : []
    }
    /// The command-line argument that identifies our mariadbd among the host's processes.
    package var marker: String { "--defaults-file=" + optionFile }
}

extension Configuration.Database {
    /// `database.server_options`, preceded by the buffer pool size that follows from the container's memory limit.
    package func effectiveServerOptions(memoryLimitBytes: UInt64? = ContainerMemory.limitBytes) -> [String] {
        guard let memoryLimitBytes, bufferPoolPercent > 0 else { return serverOptions }
        let sizeMB = max(32, (memoryLimitBytes >> 20) * UInt64(bufferPoolPercent) / 100)
        return ["innodb_buffer_pool_size=\(sizeMB)M"] + serverOptions
    }
}

/// Generates a managed server's option file. Options that the guarantees need come last, overriding the user's.
package struct MariaDBOptionFileBuilder: Sendable {
    package var paths: MariaDBPaths
    package var number: NodeNumber
    package var host: String
    package var port: Int
    /// `database.server_options`: lines as in an option file, `name=value` or `name`.
    package var extra: [String]
    package var user: String?
    /// Whether the server accepts PROXY protocol headers with client addresses from the local agent.
    package var takesProxyHeaders = false
    /// Additional addresses on which the server listens (`database.extra_hosts`).
    package var extraHosts: [String] = []
    /// Where the server listens instead of ``MariaDBPaths/socket``, which is then a link to it.
    package var socket: String?
    package let durability: Configuration.Database.DurabilityMode

    package init(_ configuration: Configuration, number: NodeNumber, user: String?) {
        let database = configuration.database
        (self.number, self.user) = (number, user)
        paths = MariaDBPaths(dataDirectory: configuration.node.dataDirectory)
        takesProxyHeaders = configuration.proxy.enabled
        (host, port, extra) = (database.host, database.port, database.effectiveServerOptions())
        (extraHosts, socket, durability) = (database.extraHosts, database.socket, database.durability)
    }

    /// The path, address and identity options that the agent always sets, and the setting that decides each.
    package static let placement = [
        "datadir": "node.data_dir", "pid_file": "node.data_dir", "tmpdir": "node.data_dir",
        "log_error": "node.data_dir",
        "relay_log": "node.data_dir", "init_file": "the agent", "server_id": "the agent", "socket": "database.socket",
        "bind_address": "database.host", "port": "database.port",
    ]

    /// The user's server options that the agent overrides with another value.
    static func overridden(in lines: [String]) -> [(name: String, reason: String)] {
        lines.map(OptionFileLine.init(_:)).compactMap { line in
            if let owner = placement[line.name] { return (line.name, "\(owner) decides it") }
            // The agent applies the user's `event_scheduler` when the server becomes the leader.
            guard line.name != "event_scheduler",
                let own = guarantee.first(where: { OptionFileLine($0.option).name == line.name }),
                !line.means(own.value)
            else { return nil }
            return (line.name, "the agent sets \(own.value), because \(own.reason)")
        }
    }

    /// The options that the guarantees need. `wolfscale validate` prints their reasons for attached servers.
    package static let guarantee: [(option: String, value: String, reason: String)] = [
        ("log_bin", "binlog", "the binlog is what is replicated"),
        ("binlog_format", "ROW", "statements may give other rows elsewhere"),
        ("binlog_checksum", "CRC32", "events are verified from end to end"),
        // The prefix `loose` is needed because servers before 10.8 lack this option.
        ("loose_binlog_alter_two_phase", "OFF", "followers would wait for ever after a failover"),
        ("log_bin_compress", "OFF", "some DDL statements are rewritten for followers; the log itself is compressed"),
        ("log_slave_updates", "ON", "any node may be the next primary"),
        ("gtid_strict_mode", "ON", "the last line of defence against a second history"),
        ("gtid_domain_id", "0", "one history"),
        ("sync_binlog", "1", "a confirmed write survives a crash"),
        ("innodb_flush_log_at_trx_commit", "1", "a confirmed write survives a crash"),
        ("init_rpl_role", "SLAVE", "a crashed primary must undo what had no quorum (MDEV-33465)"),
        ("read_only", "ON", "the agent decides when a server is writable"),
        ("skip_slave_start", "ON", "the agent decides when a server follows"),
        ("event_scheduler", "OFF", "events run on the primary alone"),
        ("rpl_semi_sync_master_enabled", "OFF", "switched on by the promotion"),
        ("rpl_semi_sync_master_wait_point", "AFTER_SYNC", "a commit is visible only after its quorum"),
        ("rpl_semi_sync_master_timeout", "18446744073709551615", "a timeout would silently end the guarantee"),
        ("rpl_semi_sync_master_wait_no_slave", "ON", "waiters keep waiting while the agent is offline"),
        ("rpl_semi_sync_slave_enabled", "ON", "a refill brings back the server's own transactions"),
        ("relay_log_recovery", "ON", "a crashed replica fetches again what it had not applied"),
        ("slave_parallel_mode", "optimistic", "followers keep up with the leader"),
        ("log_bin_trust_function_creators", "ON", "followers must accept every function that the leader accepts"),
        // The prefix `loose` is needed because servers before 11.4 lack this option.
        ("loose_slave_connections_needed_for_purge", "0", "followers have no replicas, and must still purge binlogs"),
    ]

    /// The source addresses from which the local agent connects to a server that listens on `host`.
    package static func ownAddresses(_ host: String) -> [String] {
        let loopback = ["127.0.0.1", "::1"]
        return IPAddress(host) == nil || loopback.contains(host) ? loopback : loopback + [host]
    }

    /// An option's value in `database.server_options`. An option without a value counts as ON.
    package func value(of name: String) -> String? { Self.value(of: name, in: extra) }

    package static func value(of name: String, in lines: [String]) -> String? {
        lines.map(OptionFileLine.init(_:)).last { $0.name == name }.map { $0.value ?? "ON" }
    }

    /// The statement that enables binlog expiry at runtime. In the option file, it would also purge at startup. After a
    /// long outage that could delete orphaned transactions before the agent has exported them.
    package var binlogExpiry: SQL {
        for name in ["binlog_expire_logs_seconds", "expire_logs_days"] {
            if let value = value(of: name), Double(value) != nil {
                return "SET GLOBAL \(word: name) = \(setting: value)"
            }
        }
        return "SET GLOBAL binlog_expire_logs_seconds = 86400"
    }

    package func render() -> String {
        var lines = [
            "# Written by wolfscale at every start of the server; edit database.server_options instead.",
            "[mariadbd]",
            "slave_parallel_threads=4",
            "skip_name_resolve=ON",
            "performance_schema=OFF",
            "character_set_server=utf8mb4",
            // From 11.5 on the default collations differ from earlier releases'; members may run different ones.
            "loose_character_set_collations=",
            "max_connections=500",
            // Binlog files are kept small, because a new leader scans its last one before it can commit.
            "max_binlog_size=128M",
            // An update writes a value twice into one event, and no binlog stream carries events over 1 GB.
            "max_allowed_packet=256M",
            "slave_max_allowed_packet=1G",
        ]
        if takesProxyHeaders {
            lines += ["proxy_protocol_networks=" + MariaDBOptionFileBuilder.ownAddresses(host).joined(separator: ",")]
        }
        // Direct I/O would make each commit wait for the disk, although it skips the sync.
        if durability == .log { lines += ["loose_innodb_log_file_buffering=ON"] }
        lines += extra
        lines += [
            "datadir=\(paths.data)", "socket=\(socket ?? paths.socket)", "pid_file=\(paths.pidFile)",
            "tmpdir=\(paths.temporary)",
            "log_error=\(paths.errorLog)", "server_id=\(number)",
            "bind_address=\(([host] + extraHosts).joined(separator: ","))", "port=\(port)",
            "relay_log=relay", "init_file=\(paths.initFile)", "binlog_expire_logs_seconds=0",
        ]
        lines += user.map { ["user=\($0)"] } ?? []
        lines += MariaDBOptionFileBuilder.guarantee.map { "\($0.option)=\($0.value)" }
        return lines.joined(separator: "\n") + "\n"
    }
}
