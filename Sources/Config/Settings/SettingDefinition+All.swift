/// All settings except those of `[[galera.endpoint]]`, in the order of the generated file.
extension SettingDefinition {
    package static let all: [SettingDefinition] =
        node + database + replication + wal + cluster + tls + link + relay + galera + api + proxy + backup + hooks + log

    /// Obsolete settings, with the reason. They are accepted with a notice.
    static let retired = [
        "proxy.busy_poll_us": "the proxy no longer polls for a single client's next packet"
    ]

    package static let sections: [String] = all.map(\.section).reduce(into: []) { if $0.last != $1 { $0.append($1) } }
    static let byKey = Dictionary(uniqueKeysWithValues: all.map { ($0.key, $0) })
    /// The keys that a `[[galera.endpoint]]` section accepts.
    static let endpointKeys = ["host", "port", "weight"]

    private static let node: [SettingDefinition] = [
        .text(
            "node.id", \.node.id,
            "This host's name in the cluster. It must be unique. Required, unless cluster.auto_bootstrap is true: then it defaults to the host name."
        ),
        .text(
            "node.bind_address", \.node.bindAddress, kind: .address(anyPort: true),
            "The address at which this node listens for other members. Without certificates, it must be a loopback address, unless tls.required is false."
        ),
        .text(
            "node.data_dir", \.node.dataDirectory, kind: .path, example: "\"/var/lib/wolfscale/NODE\"",
            "The folder for the log and for the data of a managed server. If not given: /var/lib/wolfscale/<node.id>."),
        .text(
            "node.encryption_key_file", \.node.encryptionKeyFile, kind: .path,
            example: "\"/etc/wolfscale/data.key\"",
            "A file with keys for the log and the backups, one on each line. The first key encrypts new data, and the others only decrypt. Use the same file on all hosts."
        ),
        .choice(
            "node.role", \.node.role,
            "voter: has a vote and a database; witness: a vote, but no database; learner: a database, but no vote. "
                + "On a Galera bridge, only a witness needs this setting."),
        .text(
            "node.site", \.node.site,
            "The datacenter or zone of this host. A host that needs a copy of a database prefers to get it from a member at the same site."
        ),
        .text(
            "node.advertise_address", \.node.advertiseAddress, kind: .address(anyPort: false),
            example: "\"db1.example.com:7654\"",
            "The address at which other members reach this node. If not given: node.bind_address, with this host's name in place of 0.0.0.0; or, with cluster.auto_bootstrap, this node's entry in cluster.peers."
        ),
    ]

    private static let database: [SettingDefinition] = [
        .text("database.host", \.database.host, "The address of the server. A managed server listens there."),
        .list(
            "database.extra_hosts", \.database.extraHosts,
            "More addresses at which a managed server listens. Needs MariaDB 10.11 or later."),
        .integer("database.port", \.database.port, 1...65_535, "The TCP port of the server."),
        .text(
            "database.user", \.database.user,
            "In a cluster, the application's account. The HTTP API uses it, and so does the agent if you run the server yourself. On a Galera bridge, the agent's own account."
        ),
        .text(
            "database.password", \.database.password, kind: .secret, example: "\"your-password\"",
            "The password of database.user. It must be the same on all members."),
        .text(
            "database.password_file", \.database.passwordFile, kind: .path, example: "\"/etc/wolfscale/password\"",
            "A file with the password, instead of database.password. Only the agent's user should be able to read it."),
        .text(
            "database.database", \.database.database, example: "\"myapp\"",
            "The application's database. On a managed server, the agent creates this database and database.user if they are missing."
        ),
        .integer(
            "database.pool_size", \.database.poolSize, 1...1_000,
            "How many database connections the HTTP API uses for writes. It uses the same number again for queries."),
        .boolean(
            "database.managed", \.database.managed,
            "true: the agent installs and runs mariadbd (a managed server). If not given: true in quorum mode, false in async mode."
        ),
        .text(
            "database.socket", \.database.socket, kind: .path, example: "\"/run/mysqld/mysqld.sock\"",
            "The server's Unix socket. A managed server also listens at <data_dir>/run/mariadbd.sock. If not given, the agent reaches an unmanaged server by TCP."
        ),
        .text(
            "database.fence_command", \.database.fenceCommand, example: "\"systemctl kill -s KILL mariadb\"",
            "The command that kills a server that you run yourself. Required in quorum mode."),
        .text(
            "database.start_command", \.database.startCommand, example: "\"systemctl start mariadb\"",
            "The command that starts a server that you run yourself. Required in quorum mode."),
        .choice(
            "database.rebuild", \.database.rebuild,
            "automatic: a database that is lost or has diverged is replaced by a copy; ask: it is replaced only when you run `wolfscale rebuild`."
        ),
        .choice(
            "database.durability", \.database.durability,
            "full: a managed server syncs its redo log and binlog at every commit; log: only the replicated log is synced, and the server recovers from that log after a power cut."
        ),
        .list(
            "database.server_options", \.database.serverOptions,
            "More options for a managed server, or for the temporary servers of a bridge's restores, such as [\"innodb_buffer_pool_size=4G\"]. They cannot override the options on which WolfScale's guarantees depend."
        ),
        .integer(
            "database.buffer_pool_percent", \.database.bufferPoolPercent, 0...90,
            "In a container with a memory limit: the percentage of that limit to use for InnoDB's buffer pool, unless database.server_options sets the size. 0: MariaDB's default."
        ),
        .integer(
            "database.log_max_size_mb", \.database.logMaxSizeMB, 0...1_000_000,
            "A managed server's error, slow and general logs are rotated at this size. Five old files are kept. 0: never."
        ),
        .integer(
            "database.verify_hours", \.database.verifyHours, 0...8_760,
            "How often the agents compare the rows of all members, in hours. 0: never."),
    ]

    private static let replication: [SettingDefinition] = [
        .choice(
            "replication.mode", \.replication.mode,
            "quorum: a commit waits for a majority; async: changes are sent after the commit, for Galera bridges."),
        .integer(
            "replication.max_apply_lag_mb", \.replication.maxApplyLagMB, 0...1_000_000,
            "Commits wait while a voter's database is further behind than this, in MB of the log. 0: they never wait."),
        .integer(
            "replication.max_apply_lag_seconds", \.replication.maxApplyLagSeconds, 0...86_400,
            "Commits wait while a voter's database is further behind than this, in seconds. 0: they never wait."),
        .integer(
            "replication.max_apply_block_seconds", \.replication.maxApplyBlockSeconds, 0...86_400,
            "If a session's locks keep a follower from applying the log for this long, the agent disconnects that session. 0: never."
        ),
        .integer(
            "replication.prefetch_connections", \.replication.prefetchConnections, 0...128,
            "The maximum number of sessions with which the agent reads pages in advance on each server, so that the applier does not wait for the disk. 0: no prefetching."
        ),
        .integer(
            "replication.delay_seconds", \.replication.delaySeconds, 0...2_592_000,
            "Makes a learner or a standby site a delayed copy, which applies each transaction this long after its commit. 0: no delay."
        ),
    ]

    private static let wal: [SettingDefinition] = [
        .integer(
            "wal.batch_size", \.wal.batchSize, 1...100_000,
            "The maximum number of transactions in one batch of the log."),
        .integer(
            "wal.flush_interval_ms", \.wal.flushIntervalMs, 0...60_000,
            "The longest time for which a Galera bridge collects transactions into one batch. If the link is idle, a transaction is sent at once. Commits never wait for this."
        ),
        .boolean("wal.compression", \.wal.compression, "Whether the log is compressed on the disk (LZ4)."),
        .integer("wal.segment_size_mb", \.wal.segmentSizeMB, 1...4_096, "The size of one file of the log."),
        .integer(
            "wal.retention_hours", \.wal.retentionHours, 0...87_600,
            "How long the log keeps entries that all members already have. They are removed sooner if the log reaches wal.max_size_mb."
        ),
        .boolean(
            "wal.fsync", \.wal.fsync,
            "Whether the log is synced to disk. With false, a power cut loses confirmed writes, so use that only for tests."
        ),
        .integer(
            "wal.max_size_mb", \.wal.maxSizeMB, 64...1_000_000_000,
            "The maximum size of the log. In a cluster, a member that needs older entries gets a copy of a database. On a Galera bridge, such a site is resynchronised if another site or the backups wait for the log. Otherwise the agent pauses reading the binlog."
        ),
        .integer(
            "wal.max_fragment_kb", \.wal.maxFragmentKB, 64...32_768,
            "A transaction larger than this is split into pieces of this size in the log."),
    ]

    private static let cluster: [SettingDefinition] = [
        .text(
            "cluster.name", \.cluster.name, example: "\"production\"",
            "The name of the cluster. It keeps a host from joining the wrong one."),
        .list(
            "cluster.peers", \.cluster.peers, kind: .addresses,
            "The addresses of the members. A new node joins through them. An existing member uses them to find other members whose addresses have changed."
        ),
        .boolean(
            "cluster.auto_bootstrap", \.cluster.autoBootstrap,
            "true: the first host in cluster.peers creates the cluster as soon as all those hosts are running and empty. List all members there, in the same order on all hosts."
        ),
        .text(
            "cluster.secret_file", \.cluster.secretFile, kind: .path, example: "\"/etc/wolfscale/cluster.secret\"",
            "A file with a secret that all members share. Each member derives the CA from it, and issues its own certificate. To make a secret, run: openssl rand -hex 32."
        ),
        .integer(
            "cluster.heartbeat_interval_ms", \.cluster.heartbeatIntervalMs, 10...60_000,
            "The longest time between two messages from the leader. At most half of cluster.election_timeout_min_ms."),
        .integer(
            "cluster.election_timeout_ms", \.cluster.electionTimeoutMs, 50...600_000, example: "2000",
            "A shorthand that sets cluster.election_timeout_min_ms to this value, and cluster.election_timeout_max_ms to twice this value."
        ),
        .integer(
            "cluster.election_timeout_min_ms", \.cluster.electionTimeoutMinMs, 50...600_000,
            "The shortest time for which the leader must be silent before a follower starts an election."),
        .integer(
            "cluster.election_timeout_max_ms", \.cluster.electionTimeoutMaxMs, 50...1_200_000,
            "The longest time that a follower waits for a silent leader before it starts an election. Each follower picks a random time between the minimum and this."
        ),
        .boolean(
            "cluster.disable_auto_election", \.cluster.disableAutoElection,
            "true: only `wolfscale switchover` changes the leader. If the leader fails, writes wait until it is back."),
        .boolean(
            "cluster.site_takeover", \.cluster.siteTakeover,
            "For a cluster with two sites; set it on a witness at a third site. true: when the primary site is lost, the standby site takes over automatically, and the last writes may be lost."
        ),
    ]

    private static let tls: [SettingDefinition] = [
        .text(
            "tls.ca", \.tls.ca, kind: .path, example: "\"/etc/wolfscale/ca.pem\"",
            "The certificate of the cluster's CA. Set tls.ca, tls.certificate and tls.private_key together, or none of them. If not given, the files in <data_dir>/tls are used."
        ),
        .text(
            "tls.certificate", \.tls.certificate, kind: .path, example: "\"/etc/wolfscale/node.pem\"",
            "The certificate of this node."),
        .text(
            "tls.private_key", \.tls.privateKey, kind: .path, example: "\"/etc/wolfscale/node.key\"",
            "The private key of tls.certificate."),
        .boolean(
            "tls.required", \.tls.required,
            "false: members without certificates may connect over any network. Those connections are neither encrypted nor authenticated."
        ),
    ]

    private static let link: [SettingDefinition] = [
        .choice(
            "link.compression", \.link.compression,
            "How data for distant members is compressed. zstd saves the most; lz4 and none need less processor time."),
        .choice(
            "link.congestion", \.link.congestion,
            "The TCP congestion control algorithm for connections to members. If the kernel refuses it, the host's default is used."
        ),
        .integer(
            "link.streams", \.link.streams, 1...16,
            "How many connections carry data to one member. More than one helps on lossy links without bbr."),
        .integer(
            "link.window_mb", \.link.windowMB, 1...1_024,
            "The flow-control window: how much data a member may send that this node has not yet written to disk."),
        .integer(
            "link.timeout_ms", \.link.timeoutMs, 100...600_000,
            "A connection to a member is closed when it is silent for this long."),
        .list(
            "link.invite", \.link.invite, kind: .addresses,
            "Hosts that cannot connect to this one because of a firewall or NAT. This agent connects to them instead, so that they can join or be seeded."
        ),
    ]

    private static let relay: [SettingDefinition] = [
        .text(
            "relay.bind_address", \.relay.bindAddress, kind: .address(anyPort: true),
            "Where databases fetch committed transactions from the agent. Port 0 takes any free port."),
        .text(
            "relay.advertise_address", \.relay.advertiseAddress, kind: .address(anyPort: false),
            example: "\"bridge-a.example.com:7656\"", "The address at which the Galera nodes reach relay.bind_address."),
        .choice(
            "relay.tls", \.relay.tls,
            "TLS for a bridge's replica channel. required: encrypted; verify: the Galera nodes also check the certificate. If not given, it is required whenever proxy.database_tls is on."
        ),
        .text(
            "relay.tls_certificate", \.relay.tlsCertificate, kind: .path, example: "\"/etc/wolfscale/relay.pem\"",
            "A PEM file: the relay's certificate, then its intermediate CAs. If not given, the agent makes a certificate."
        ),
        .text(
            "relay.tls_private_key", \.relay.tlsPrivateKey, kind: .path, example: "\"/etc/wolfscale/relay.key\"",
            "The private key of relay.tls_certificate."),
        .text(
            "relay.tls_ca", \.relay.tlsCA, kind: .path, example: "\"/etc/mysql/ca.pem\"",
            "A PEM file on each Galera node: the authorities that sign the relay's certificate. If not given, verify uses the node's system authorities."
        ),
    ]

    private static let galera: [SettingDefinition] = [
        .integer(
            "galera.probe_interval_ms", \.galera.probeIntervalMs, 50...60_000,
            "How often the agent probes each Galera node."),
        .integer(
            "galera.failover_loss_limit_seconds", \.galera.failoverLossLimitSeconds, 5...1_000_000_000,
            "This site does not take over automatically if it would lack more than this many seconds of writes."),
        .boolean(
            "galera.batch_apply", \.galera.batchApply,
            "Whether a standby site commits waiting transactions together. Its binlog then has one GTID for each batch."
        ),
        .boolean(
            "galera.batch_ordinary_server", \.galera.batchOrdinaryServer,
            "Whether an ordinary server gets batches too, while it is a standby. Readers of its binlog then miss most GTIDs."
        ),
        .choice(
            "galera.row_check", \.galera.rowCheck,
            "repair: a standby site reads back the rows that it has applied, and repairs those that differ; report: it only reports them; off: it does not read them back."
        ),
        .integer(
            "galera.compare_sessions", \.galera.compareSessions, 1...32,
            "How many sessions read a node of this site at once for a resynchronisation, for `wolfscale verify` and for a drill's snapshot. A busy node of the primary site is read in one session."
        ),
        .list(
            "galera.service_accounts", \.galera.serviceAccounts,
            "Accounts that this site keeps when it receives a copy or a restore, in addition to those that the agent detects. Write USER or USER@HOST. A leading ! excludes a detected account."
        ),
        .integer(
            "galera.transfer_port", \.galera.transferPort, 0...65_535,
            "The port on which the agent receives physical copies from its Galera nodes, on the relay's host. 0: any free port."
        ),
        .integer(
            "galera.drill_port", \.galera.drillPort, 0...65_535,
            "The port on which the agent accepts test clients during a drill, on the host of node.bind_address. 0: any free port."
        ),
        .text(
            "galera.tls_certificate", \.galera.tlsCertificate, kind: .path, example: "\"/etc/wolfscale/galera.pem\"",
            "A certificate that the Galera nodes accept, like their own socket.ssl_cert. The agent needs it for physical copies if the nodes use TLS among themselves."
        ),
        .text(
            "galera.tls_private_key", \.galera.tlsPrivateKey, kind: .path, example: "\"/etc/wolfscale/galera.key\"",
            "The private key of galera.tls_certificate."),
        .text(
            "galera.tls_ca", \.galera.tlsCA, kind: .path, example: "\"/etc/wolfscale/galera-ca.pem\"",
            "The authority that signs the Galera nodes' certificates, as in their socket.ssl_ca."),
    ]

    private static let api: [SettingDefinition] = [
        .boolean("api.enabled", \.api.enabled, "Whether the HTTP API and the web console run."),
        .text("api.bind_address", \.api.bindAddress, kind: .address(anyPort: false), "Where the HTTP API listens."),
        .text(
            "api.token_file", \.api.tokenFile, kind: .path, example: "\"wolfscale.token\"",
            "A file with the token that commands on this host send. `wolfscale init` makes one with the role admin."),
        .text(
            "api.monitor_token_file", \.api.monitorTokenFile, kind: .path, example: "\"monitor.token\"",
            "A file with a secret that works as a token with the role monitor, for deployments that cannot run `wolfscale token create`."
        ),
        .boolean(
            "api.tls", \.api.tls,
            "true: the API uses HTTPS, with the certificate of this node unless api.tls_certificate names another."),
        .text(
            "api.tls_certificate", \.api.tlsCertificate, kind: .path, example: "\"/etc/wolfscale/api.pem\"",
            "The API's own certificate, followed by its intermediate CAs. It must have the host name by which other members reach this one."
        ),
        .text(
            "api.tls_private_key", \.api.tlsPrivateKey, kind: .path, example: "\"/etc/wolfscale/api.key\"",
            "The private key of api.tls_certificate."),
        .text(
            "api.tls_ca", \.api.tlsCA, kind: .path, example: "\"/etc/wolfscale/api-ca.pem\"",
            "The authorities against which the certificates of other members' APIs are checked. If not given: the cluster's CA, or the system's authorities if api.tls_certificate is set."
        ),
        .boolean("api.loopback_exempt", \.api.loopbackExempt, "false: the same as api.loopback_role = \"none\"."),
        .choice(
            "api.loopback_role", \.api.loopbackRole,
            "The role that every user of this machine has in the HTTP API without a token. The roles are the same as those of tokens."
        ),
        .integer(
            "api.rate_limit_per_second", \.api.rateLimitPerSecond, 0...1_000_000,
            "The maximum requests per second for each token or address. Status requests do not count. 0: no limit."),
        .integer(
            "api.write_timeout_ms", \.api.writeTimeoutMs, 100...600_000,
            "How long a write may take. After that, it is rolled back and the answer is 503. If its commit was already in flight, the outcome is unknown and the answer is 504."
        ),
        .integer(
            "api.query_timeout_ms", \.api.queryTimeoutMs, 100...86_400_000,
            "How long a query may take, including the transfer of the result."),
        .integer(
            "api.idempotency_hours", \.api.idempotencyHours, 1...8_760,
            "How long the answers to requests with an Idempotency-Key are kept."),
    ]

    private static let proxy: [SettingDefinition] = [
        .boolean("proxy.enabled", \.proxy.enabled, "Whether the proxy for MySQL clients runs."),
        .text("proxy.bind_address", \.proxy.bindAddress, kind: .address(anyPort: false), "Where the proxy listens."),
        .choice(
            "proxy.read_consistency", \.proxy.readConsistency,
            "Which writes a read is sure to see. causal: all writes through this proxy; session: those of the same session; fresh and leader: all confirmed writes; eventual: none."
        ),
        .integer(
            "proxy.max_connections", \.proxy.maxConnections, 1...1_000_000, "The maximum number of client connections."),
        .integer(
            "proxy.failover_wait_ms", \.proxy.failoverWaitMs, 0...600_000,
            "How long a statement waits for a new leader before the client gets an error."),
        .integer(
            "proxy.drain_timeout_ms", \.proxy.drainTimeoutMs, 0...10_000,
            "How long a switchover waits for the open transactions of the proxies' clients. The value in the leader's configuration applies."
        ),
        .integer(
            "proxy.causal_timeout_ms", \.proxy.causalTimeoutMs, 0...600_000,
            "How long a read waits for the local database to catch up. After that, the proxy sends the read to the leader."
        ),
        .integer(
            "proxy.durability_timeout_ms", \.proxy.durabilityTimeoutMs, 1...600_000,
            "On a Galera bridge: how long a commit with remote durability waits for the other site."),
        .choice(
            "proxy.stale_reads", \.proxy.staleReads,
            "Whether the local database answers reads while there is no leader."),
        .integer(
            "proxy.max_staleness_seconds", \.proxy.maxStalenessSeconds, 0...86_400,
            "Followers that lag by more than this serve no reads. 0: no limit."),
        .text(
            "proxy.tls_certificate", \.proxy.tlsCertificate, kind: .path, example: "\"/etc/wolfscale/proxy.pem\"",
            "A PEM file: the certificate for clients that use TLS, then its intermediate CAs. If not given, the proxy makes a certificate."
        ),
        .text(
            "proxy.tls_private_key", \.proxy.tlsPrivateKey, kind: .path, example: "\"/etc/wolfscale/proxy.key\"",
            "The private key of proxy.tls_certificate."),
        .boolean("proxy.tls_required", \.proxy.tlsRequired, "true: clients without TLS are refused."),
        .choice(
            "proxy.database_tls", \.proxy.databaseTLS,
            "TLS to the databases. required: encrypted; verify: encrypted, and the certificate is checked. On a bridge, it applies to all connections to Galera nodes. In a cluster, it does not apply to tunnels."
        ),
        .text(
            "proxy.database_tls_ca", \.proxy.databaseTLSCA, kind: .path,
            example: "\"/etc/wolfscale/databases-ca.pem\"",
            "The authorities that sign the databases' certificates (PEM). If not given, verify uses the system's."),
        .list(
            "proxy.proxy_protocol_networks", \.proxy.proxyProtocolNetworks,
            "Load balancers that may state clients' addresses by a PROXY header, such as [\"10.0.0.5\", \"fd00::/8\"]."),
        .boolean(
            "proxy.proxy_protocol_to_server", \.proxy.proxyProtocolToServer,
            "true: the proxy passes each client's address to the database in a PROXY header. Each database must list the agents in MariaDB's proxy_protocol_networks."
        ),
        .boolean(
            "proxy.tunnel", \.proxy.tunnel,
            "true: the proxy reaches another member's database through that member's agent, instead of directly. Set it on all members."
        ),
        .integer(
            "proxy.pool", \.proxy.pool, 0...10_000,
            "How many idle database connections the proxy keeps for later clients. Each is kept for a minute at most. 0: none."
        ),
        .list(
            "proxy.members", \.proxy.members, kind: .addresses,
            "For `wolfscale proxy` only: the HTTP APIs of some members, such as [\"db1:8080\", \"db2:8080\"]."),
        .integer(
            "proxy.nearest_window_ms", \.proxy.nearestWindowMs, 0...10_000,
            "For `wolfscale proxy` only: a follower serves reads if its round-trip time exceeds that of the nearest follower by no more than this."
        ),
        .list(
            "proxy.read_weights", \.proxy.readWeights,
            "For `wolfscale proxy` only: each follower's share of the reading sessions, such as [\"db2=3\", \"db3=0\"]. Followers that are not listed have the weight 1. A follower with 0 serves no reads."
        ),
    ]

    private static let backup: [SettingDefinition] = [
        .text(
            "backup.destination", \.backup.destination, example: "\"/mnt/backup/shop\"",
            "Where the backups are stored: a folder, or s3://BUCKET/PREFIX. Use the same destination on all members. If not given, no backups are made."
        ),
        .choice(
            "backup.method", \.backup.method,
            "How a Galera site is backed up. logical: by SQL; physical: by a state transfer; auto: physical where that works, else logical."
        ),
        .text(
            "backup.schedule", \.backup.schedule,
            "When a full backup is made: at an interval, such as \"12h\" or \"7d\", or daily at a local time, such as \"02:30\"."
        ),
        .integer(
            "backup.keep", \.backup.keep, 1...1_000,
            "How many full backups are kept. The archived log is kept from the oldest of them onwards."),
        .text(
            "backup.encryption_key_file", \.backup.encryptionKeyFile, kind: .path, example: "\"backup.key\"",
            "A file with keys for the backups only, one on each line. Keep a copy elsewhere. To make a key, run: openssl rand -hex 32."
        ),
        .integer(
            "backup.log_interval_seconds", \.backup.logIntervalSeconds, 1...3_600,
            "How often new writes are archived to the destination. If all hosts are lost, the writes that were not yet archived are lost too."
        ),
        .integer(
            "backup.check_days", \.backup.checkDays, 0...365,
            "How often the newest backup is tested by a trial restore, in days. The member that makes the backups does this if it has enough disk space. 0: never."
        ),
        .text(
            "backup.check_dir", \.backup.checkDirectory, kind: .path, example: "\"/mnt/scratch/wolfscale\"",
            "The folder for the scratch servers of test restores and table restores. If not given: <data_dir>/check."),
    ]

    private static let hooks: [SettingDefinition] = [
        .list(
            "hooks.command", \.hooks.command,
            "A program's absolute path and its arguments. It runs when this member's role changes, or an alarm begins or ends, with the event as JSON on standard input."
        ),
        .text(
            "hooks.url", \.hooks.url, kind: .secret, example: "\"https://alerts.example.com/wolfscale\"",
            "A webhook that receives the same events by POST."),
        .text(
            "hooks.token_file", \.hooks.tokenFile, kind: .path, example: "\"/etc/wolfscale/webhook.token\"",
            "A file with a bearer token for the webhook."),
        .list(
            "hooks.fence_command", \.hooks.fenceCommand,
            "A program that fences the former primary after a failover. This member takes no writes until it succeeds."),
        .integer(
            "hooks.timeout_seconds", \.hooks.timeoutSeconds, 1...600,
            "How long a hook's program may run before it is killed, and how long a webhook may take to answer."),
    ]

    private static let log: [SettingDefinition] = [
        .choice("log.level", \.log.level, "Messages below this level are not logged."),
        .choice("log.format", \.log.format, "text: for people; json: one object per line, for programs."),
    ]
}
