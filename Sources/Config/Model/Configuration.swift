import ClusterCore
import Statements
import WANLink

/// The agent's configuration, with the defaults of all settings. ``SettingDefinition/all`` has their names, descriptions and
/// ranges. ``ConfigurationReader`` reads them from a file and the environment.
package struct Configuration: Sendable, Equatable {
    package var node = Node()
    package var database = Database()
    package var wal = WAL()
    package var cluster = Cluster()
    package var replication = Replication()
    var tls = TLS()
    package var link = Link()
    package var relay = Relay()
    package var galera = Galera()
    package var api = API()
    package var proxy = Proxy()
    package var backup = Backup()
    package var hooks: Hooks = Hooks()
    package var log = LogOutput()

    /// The path of the configuration file, if there is one.
    package var file: String?
    /// The keys, such as `node.id`, that the file or the environment set explicitly.
    package var given: Set<String> = []
    /// Notices about settings that are valid but have no effect.
    package var notices: [String] = []

    /// Settings that cannot work as meant. `validate` fails, and a new node does not start; an existing member only warns.
    package var mistakes: [String] = []
    package var use = ProcessKind.node

    package init() {}

    package enum ProcessKind: Sendable { case node, proxy }

    package struct Node: Sendable, Equatable {
        package var id = ""
        package var bindAddress = "0.0.0.0:7654"
        /// The data directory as an absolute path. The default is `/var/lib/wolfscale/<node.id>`.
        package var dataDirectory = ""
        package var encryptionKeyFile: String?
        package var role = Role.voter
        package var site = ""
        package var advertiseAddress: String?
    }

    package struct Database: Sendable, Equatable {
        package var host = "localhost"
        package var port = 3306
        package var user = "wolfscale"
        var password: String?
        package var passwordFile: String?
        package var database: String?
        package var poolSize = 10
        /// Whether the agent runs mariadbd itself. The default is true in quorum mode, and false in async mode.
        package var managed = true
        package var socket: String?
        package var extraHosts: [String] = []
        package var logMaxSizeMB = 100
        package var fenceCommand: String?
        package var startCommand: String?
        package var serverOptions: [String] = []
        var bufferPoolPercent = 0
        package var rebuild = RebuildPolicy.automatic
        package var verifyHours = 24
        package var durability = DurabilityMode.full

        package enum RebuildPolicy: String, Sendable, CaseIterable { case automatic, ask }
        package enum DurabilityMode: String, Sendable, CaseIterable { case full, log }
    }

    package struct WAL: Sendable, Equatable {
        package var batchSize = 1_000
        package var flushIntervalMs = 100
        var compression = true
        package var segmentSizeMB = 64
        package var retentionHours = 168
        var fsync = true
        package var maxSizeMB = 20_480
        package var maxFragmentKB = 1_024
    }

    package struct Cluster: Sendable, Equatable {
        package var name: String?
        package var peers: [String] = []
        package var autoBootstrap = false
        package var secretFile: String?
        var heartbeatIntervalMs = 500
        /// Shorthand that sets the minimum election timeout to this value, and the maximum to twice this value.
        var electionTimeoutMs: Int?
        package var electionTimeoutMinMs = 1_500
        package var electionTimeoutMaxMs = 3_000
        package var disableAutoElection = false
        package var siteTakeover = false
    }

    package enum ReplicationMode: String, Sendable, CaseIterable { case quorum, async }
    package struct Replication: Sendable, Equatable {
        package var mode = ReplicationMode.quorum
        /// Commits wait while a voter's apply lag exceeds this size; 0 for no limit.
        package var maxApplyLagMB = 0
        package var maxApplyLagSeconds = 0
        package var maxApplyBlockSeconds = 30
        package var prefetchConnections: Int = 32
        /// How long after its commit a transaction is applied here; 0 for at once.
        package var delaySeconds: Int = 0
    }

    struct TLS: Sendable, Equatable {
        var ca: String?
        var certificate: String?
        var privateKey: String?
        var required = true
    }

    package enum LinkCompression: String, Sendable, CaseIterable { case zstd, lz4, none }
    enum CongestionControl: String, Sendable, CaseIterable { case system, bbr, cubic }
    package struct Link: Sendable, Equatable {
        package var compression = LinkCompression.zstd
        var congestion = CongestionControl.bbr
        var streams = 1
        package var windowMB = 16
        var timeoutMs = 5_000
        package var invite: [String] = []
    }

    package struct Hooks: Sendable, Equatable {
        package var command: [String] = []
        package var url: String?
        package var tokenFile: String?
        package var fenceCommand: [String] = []
        package var timeoutSeconds: Int = 10
    }

    package struct Relay: Sendable, Equatable {
        package var bindAddress = "127.0.0.1:0"
        package var advertiseAddress: String?
        package var tls = TLSMode.off
        package var tlsCertificate: String?
        package var tlsPrivateKey: String?
        /// The CA file for the relay's certificate. The path is on the Galera nodes, not on the agent's host.
        package var tlsCA: String?
    }

    package struct Galera: Sendable, Equatable {
        package enum RowCheckMode: String, Sendable, CaseIterable { case repair, report, off }

        package var probeIntervalMs = 500
        package var failoverLossLimitSeconds: Int = 60
        package var batchApply = true
        package var batchOrdinaryServer: Bool = false
        package var rowCheck: RowCheckMode = .repair
        package var compareSessions: Int = 4
        package var serviceAccounts: [String] = []
        /// The port on which the agent receives a donor's state transfer; 0 for any free one.
        package var transferPort: Int = 0
        /// The port on which the agent accepts the test clients of a drill; 0 for any free one.
        package var drillPort: Int = 0
        /// The agent's credentials in a cluster whose group communication or state transfers use TLS.
        package var tlsCertificate: String?
        package var tlsPrivateKey: String?
        package var tlsCA: String?
        package var endpoints: [GaleraEndpoint] = []

        package func appliesBatches(atOrdinaryServer isOrdinary: Bool) -> Bool {
            batchApply && (batchOrdinaryServer || !isOrdinary)
        }
    }

    package struct GaleraEndpoint: Sendable, Equatable {
        package var host: String
        package var port: Int
        /// The healthy endpoint with the highest weight is used.
        package var weight: Int

        package init(host: String, port: Int = 3306, weight: Int = 100) {
            self.host = host
            self.port = port
            self.weight = weight
        }
    }

    package struct API: Sendable, Equatable {
        package var enabled = true
        package var bindAddress = "0.0.0.0:8080"
        package var tokenFile: String?
        package var monitorTokenFile: String?
        package var tls = false
        package var tlsCertificate: String?
        package var tlsPrivateKey: String?
        package var tlsCA: String?
        package var loopbackExempt = true
        package var loopbackRole = LoopbackRole.admin
        package var rateLimitPerSecond = 0
        package var writeTimeoutMs = 10_000
        package var queryTimeoutMs = 30_000
        package var idempotencyHours = 24
    }

    /// The API role of loopback callers without a token: an ``APIRole``, or no access.
    package enum LoopbackRole: String, Sendable, CaseIterable { case admin, write, read, monitor, none }
    package enum StaleReadPolicy: String, Sendable, CaseIterable { case allow, refuse }
    package enum TLSMode: String, Sendable, CaseIterable { case off, required, verify }
    /// The `[proxy]` section.
    package struct Proxy: Sendable, Equatable {
        package var enabled = true
        package var bindAddress = "0.0.0.0:8007"
        package var readConsistency = ReadConsistency.causal
        package var maxConnections = 2_000
        package var failoverWaitMs = 10_000
        package var drainTimeoutMs = 2_000
        package var causalTimeoutMs = 500
        package var durabilityTimeoutMs: Int = 10_000
        package var staleReads = StaleReadPolicy.allow
        /// The maximum lag of a follower that serves reads; 0 for no limit.
        package var maxStalenessSeconds = 0
        package var tlsCertificate: String?
        package var tlsPrivateKey: String?
        package var tlsRequired = false
        package var databaseTLS = TLSMode.off
        package var databaseTLSCA: String?
        package var proxyProtocolNetworks: [String] = []
        package var proxyProtocolToServer = false
        package var tunnel = false
        package var pool = 0
        /// The API addresses from which a standalone proxy discovers the cluster.
        package var members: [String] = []
        package var nearestWindowMs = 15
        /// A standalone proxy's read weights, each as `NODE=WEIGHT`.
        package var readWeights: [String] = []
    }

    package enum GaleraBackupMethod: String, Sendable, CaseIterable { case logical, physical, auto }

    package struct Backup: Sendable, Equatable {
        /// Where backups are stored: a folder or `s3://BUCKET/PREFIX`. Nil disables backups.
        package var destination: String?
        package var method: GaleraBackupMethod = .logical
        package var schedule = "24h"
        package var keep = 7
        package var encryptionKeyFile: String?
        package var logIntervalSeconds = 30
        /// The days between test restores of the newest backup; 0 disables them.
        package var checkDays = 7
        package var checkDirectory: String?
    }

    package enum LogLevel: String, Sendable, CaseIterable { case trace, debug, info, notice, warning, error, critical }
    package enum LogFormat: String, Sendable, CaseIterable { case text, json }
    package struct LogOutput: Sendable, Equatable {
        package var level = LogLevel.info
        package var format = LogFormat.text
    }
}

/// Everything that is wrong with a configuration, so that it can be fixed in one go.
package struct ConfigurationError: Error, Equatable, CustomStringConvertible {
    package struct Problem: Equatable, Sendable, CustomStringConvertible {
        /// The file or environment variable that has the problem, if known.
        var source: String?
        /// The line number in the file, starting at 1.
        var line: Int?
        var message: String

        package var description: String {
            let place = [source, line.map(String.init)].compactMap { $0 }.joined(separator: ":")
            return place.isEmpty ? message : "\(place): \(message)"
        }
    }

    package var problems: [Problem]

    init(_ problems: [Problem]) { self.problems = problems }
    init(_ message: String) { self.problems = [Problem(source: nil, line: nil, message: message)] }

    package var description: String { problems.map(\.description).joined(separator: "\n") }
}
