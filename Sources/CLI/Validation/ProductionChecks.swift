import APIModel
import Backups
import ClusterCore
import Config
import Foundation
import Galera
import Platform
import Probes

/// The production-readiness checks of `wolfscale validate --production`. docs/deploy/production.md explains them.
struct ProductionChecks {
    let configuration: Configuration
    var memoryBytes = ContainerMemory.limitBytes ?? ProcessInfo.processInfo.physicalMemory

    init(_ configuration: Configuration) { self.configuration = configuration }

    func run() async -> [DiagnosticCheck] {
        let host = memory() + disk() + backups() + authority()
        return host + (servesGalera ? GaleraProductionChecks.run(configuration) : []) + (await cluster())
    }

    private var servesGalera: Bool { configuration.replication.mode == .async && configuration.node.role.hasDatabase }

    // MARK: This host

    /// Warns if the InnoDB buffer pool takes nearly all memory, or so little that it causes needless disk reads.
    func memory() -> [DiagnosticCheck] {
        guard configuration.node.role.hasDatabase else {
            return [DiagnosticCheck("memory", .skipped, "memory and backups: a witness has no database")]
        }
        guard configuration.database.managed else {
            let text =
                "whether MariaDB has enough memory and disk space: the agent does not run it, so check that on its hosts"
            return [DiagnosticCheck("memory", .skipped, text)]
        }
        let text = MariaDBOptionFileBuilder.value(
            of: "innodb_buffer_pool_size", in: configuration.database.effectiveServerOptions())
        guard let bytes = text.map(Self.bytes) ?? 128 << 20 else { return [] }
        let (used, all) = ("\(bytes >> 20) MB", "\(memoryBytes >> 20) MB")
        if bytes >= memoryBytes / 8 * 7 {
            return [
                DiagnosticCheck(
                    "memory", .warning,
                    "InnoDB may take \(used) of this host's \(all): the kernel may kill the database. Lower innodb_buffer_pool_size in database.server_options"
                )
            ]
        }
        guard bytes < memoryBytes / 4 else {
            return [DiagnosticCheck("memory", .ok, "InnoDB may take \(used) of \(all)")]
        }
        return [
            DiagnosticCheck(
                "memory", .warning,
                "InnoDB takes only \(used) of this host's \(all). If little else runs here, add \"innodb_buffer_pool_size=\(memoryBytes >> 21)M\" to database.server_options"
            )
        ]
    }

    /// Parses a size such as `8G`. Returns nil for an invalid one, which the server itself rejects.
    private static func bytes(_ text: String) -> UInt64? {
        let shift = ["K": 10, "M": 20, "G": 30, "T": 40][text.suffix(1).uppercased()]
        return UInt64(shift == nil ? text : String(text.dropLast())).map { $0 << (shift ?? 0) }
    }

    private func disk() -> [DiagnosticCheck] {
        let disk: DiskSpace
        do { disk = try DiskSpace(of: configuration.node.dataDirectory) } catch {
            return [
                DiagnosticCheck(
                    "disk", .warning,
                    """
                    the disk was not checked: \(error). Check that node.data_dir exists, and run this command with \
                    sudo
                    """
                )
            ]
        }
        let wanted = UInt64(configuration.wal.maxSizeMB) << 20
        let isEnough = disk.totalBytes > wanted * 2
        return [
            DiagnosticCheck(
                "disk", isEnough ? .ok : .warning,
                "the disk of \(configuration.node.dataDirectory) has \(disk.totalBytes >> 30) GB"
                    + (isEnough
                        ? ""
                        : ", and the log alone may take \(wanted >> 30) GB: use a larger disk, or lower wal.max_size_mb")
            )
        ]
    }

    private func backups() -> [DiagnosticCheck] {
        guard configuration.node.role.hasDatabase else { return [] }
        guard let destination = configuration.backup.destination else {
            return [DiagnosticCheck("backups", .warning, "there are no backups: set backup.destination on all hosts")]
        }
        guard configuration.backup.encryptionKeyFile != nil || configuration.node.encryptionKeyFile != nil else {
            let text =
                "backups are not encrypted: set backup.encryption_key_file. Make the key once with `openssl rand -hex 32`, and "
                + "copy it to all hosts"
            return [DiagnosticCheck("backups", .warning, text)] + bucket()
        }
        return [DiagnosticCheck("backups", .ok, "backups go to \(destination); keep a copy of their key elsewhere")]
            + bucket()
    }

    private func bucket() -> [DiagnosticCheck] {
        // `CredentialChecks` reports a destination that cannot be opened.
        guard let catalog = try? configuration.openBackups() else { return [] }
        let page = "see /usr/share/doc/wolfscale/docs/run/backup.md"
        do {
            guard try catalog.keepsDeletedObjects() else { return [] }
            let text =
                "the bucket is versioned, so pruning frees no space: add a lifecycle rule for noncurrent versions; \(page)"
            return [DiagnosticCheck("bucket", .warning, text)]
        } catch {
            return [
                DiagnosticCheck(
                    "bucket", .warning, "cannot check whether the bucket needs a lifecycle rule (\(error)); \(page)")
            ]
        }
    }

    private func authority() -> [DiagnosticCheck] {
        let key = configuration.tlsFiles.caKey
        guard configuration.cluster.secretFile == nil, FileManager.default.fileExists(atPath: key) else { return [] }
        return [
            DiagnosticCheck(
                "ca.key", .ok, "\(key) is here; keep a copy elsewhere, since no host can be added without it")
        ]
    }

    // MARK: The cluster

    private func cluster() async -> [DiagnosticCheck] {
        do throws(CLIError) {
            let api = try LocalAgentClient(configuration)
            let cluster: ClusterStatus = try await api.cluster()
            let metrics = String(decoding: try await api.send(.get, "/metrics"), as: UTF8.self)
            return [failover(cluster), monitoring(metrics)]
        } catch {
            return [DiagnosticCheck("cluster", .warning, "the cluster was not checked: \(error.description)")]
        }
    }

    /// Goes by the running cluster, because a witness's configuration need not say that it belongs to a bridge.
    func failover(_ cluster: ClusterStatus) -> DiagnosticCheck {
        cluster.bridge == true ? sites(cluster.members) : hosts(cluster.members)
    }

    func hosts(_ members: [MemberStatus]) -> DiagnosticCheck {
        let voters = members.filter { $0.role.votes }
        guard voters.count > 2 else {
            return DiagnosticCheck(
                "hosts", .warning,
                "\(voters.count == 1 ? "one host votes" : "two hosts vote"), so the cluster can lose none: add hosts until there are three. The last may be a witness"
            )
        }
        return inactive(members) ?? DiagnosticCheck("hosts", .ok, "\(voters.count) hosts vote, and all are active")
    }

    /// Checks that a bridge can fail over. It needs either one voter, or at least three.
    func sites(_ members: [MemberStatus]) -> DiagnosticCheck {
        if let warning = inactive(members) { return warning }
        let (sites, voters) = (members.count(where: \.role.hasDatabase), members.count(where: \.role.votes))
        if voters == 2 {
            return DiagnosticCheck(
                "hosts", .warning,
                "two agents vote, so the loss of either one fences the primary site: see /usr/share/doc/wolfscale/docs/bridge/maintain.md#add-or-remove-a-witness"
            )
        }
        guard sites > 1 else { return DiagnosticCheck("hosts", .skipped, "failover: there is no other site") }
        let isAutomatic = voters > 2 && !configuration.cluster.disableAutoElection
        let failover = isAutomatic ? "is automatic" : "is manual, with `wolfscale failover`"
        return DiagnosticCheck("hosts", .ok, "\(sites) sites are active, and a failover \(failover)")
    }

    private func inactive(_ members: [MemberStatus]) -> DiagnosticCheck? {
        let ids = members.filter { $0.state != .active }.map(\.id)
        if ids.isEmpty { return nil }
        return DiagnosticCheck(
            "hosts", .warning, "these members are not active: \(ids.joined(separator: ", ")); see `wolfscale members`")
    }

    /// Checks that something scrapes `/metrics`. Prometheus does so every few seconds.
    func monitoring(_ metrics: String) -> DiagnosticCheck {
        let requests = metrics.split(separator: "\n")
            .filter { $0.hasPrefix("wolfscale_api_requests_total{") && $0.contains(#"route="/metrics""#) }
            .compactMap { $0.split(separator: " ").last.flatMap { Double($0) } }.reduce(0, +)
        guard requests < 10 else { return DiagnosticCheck("alerts", .ok, "the metrics are being scraped") }
        return DiagnosticCheck(
            "alerts", .warning,
            "no monitoring has read the metrics since the agent started, so nobody is alerted when a host fails. To set it up, see /usr/share/doc/wolfscale/docs/reference/metrics.md"
        )
    }
}
