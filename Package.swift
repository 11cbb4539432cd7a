// swift-tools-version: 6.2
import PackageDescription

/// A newer compiler has new warnings, which must not keep anybody from building. CI sets the variable.
let warnings: [SwiftSetting] =
    Context.environment["WOLFSCALE_WARNINGS"] == "errors" ? [.treatAllWarnings(as: .error)] : []

let strict: [SwiftSetting] =
    warnings + [
        .swiftLanguageMode(.v6),
        .enableUpcomingFeature("ExistentialAny"),
        .enableUpcomingFeature("MemberImportVisibility"),
    ]

let nioCore: Target.Dependency = .product(name: "NIOCore", package: "swift-nio")
let nioPosix: Target.Dependency = .product(name: "NIOPosix", package: "swift-nio")
let nioEmbedded: Target.Dependency = .product(name: "NIOEmbedded", package: "swift-nio")
let logging: Target.Dependency = .product(name: "Logging", package: "swift-log")
let argumentParser: Target.Dependency = .product(name: "ArgumentParser", package: "swift-argument-parser")
let deques: Target.Dependency = .product(name: "DequeModule", package: "swift-collections")

let package = Package(
    name: "wolfscale",
    products: [
        .executable(name: "wolfscale", targets: ["CLI"])
    ],
    dependencies: [
        .package(url: "https://github.com/apple/swift-nio", from: "2.101.2"),
        .package(url: "https://github.com/apple/swift-log", from: "1.16.2"),
        .package(url: "https://github.com/apple/swift-argument-parser", from: "1.8.2"),
        .package(url: "https://github.com/apple/swift-collections", from: "1.6.0"),
        .package(url: "https://github.com/swift-server/swift-service-lifecycle", from: "2.13.0"),
        .package(url: "https://github.com/hummingbird-project/hummingbird", from: "2.28.1", traits: ["FullFoundation"]),
        .package(url: "https://github.com/LebJe/TOMLKit", from: "0.6.0"),
    ],
    targets: [
        // The C libraries, as Debian packages them.
        .systemLibrary(name: "CLZ4", pkgConfig: "liblz4", providers: [.apt(["liblz4-dev"])]),
        .systemLibrary(name: "CZstd", pkgConfig: "libzstd", providers: [.apt(["libzstd-dev"])]),
        .systemLibrary(name: "CZlib", pkgConfig: "zlib", providers: [.apt(["zlib1g-dev"])]),
        .systemLibrary(name: "CMariaDB", pkgConfig: "libmariadb", providers: [.apt(["libmariadb-dev"])]),
        .systemLibrary(name: "CSQLite", pkgConfig: "sqlite3", providers: [.apt(["libsqlite3-dev"])]),
        .systemLibrary(name: "CCurl", pkgConfig: "libcurl", providers: [.apt(["libcurl4-openssl-dev"])]),
        .systemLibrary(name: "CExpat", pkgConfig: "expat", providers: [.apt(["libexpat1-dev"])]),
        .systemLibrary(name: "COpenSSL", pkgConfig: "openssl", providers: [.apt(["libssl-dev"])]),
        .target(name: "CChecksum"),
        .target(name: "CLinux"),
        .target(name: "CManual"),
        // The web console's files, which console.c puts into the program.
        .target(
            name: "CConsole",
            exclude: [
                "index.html", "console.css", "console.js", "view.js", "bridge.js", "chart.js",
                "actions.js", "dom.js", "format.js", "token.js",
            ]),

        // Decisions: pure values, without I/O and without a clock.
        .target(name: "ClusterCore", dependencies: [deques], exclude: ["Raft/README.md"], swiftSettings: strict),

        // What a bridge does about each setting of MariaDB and Galera.
        .target(name: "ServerSettings", swiftSettings: strict),

        // Digests, encryption, certificates and TLS, by Debian's OpenSSL.
        .target(name: "Cryptography", dependencies: ["COpenSSL"], swiftSettings: strict),
        .target(name: "TLS", dependencies: ["COpenSSL", "Cryptography", nioCore], swiftSettings: strict),

        .target(name: "Channels", dependencies: [nioCore, nioPosix, logging], swiftSettings: strict),

        // The log, the wire protocols and the links. The modules above connect them.
        .target(
            name: "ReplicatedLog",
            dependencies: ["CChecksum", "CLZ4", "ClusterCore", "Cryptography", nioCore, logging],
            exclude: ["README.md"], swiftSettings: strict),
        .target(
            name: "MariaDBWire",
            dependencies: [
                "CZlib", "Channels", "ClusterCore", "Cryptography", "MariaDBClient", "ServerSettings", "Statements",
                "TLS", nioCore,
                nioPosix, logging,
            ],
            swiftSettings: strict),
        .target(name: "MariaDBClient", dependencies: ["CMariaDB", "ClusterCore"], swiftSettings: strict),
        .target(
            name: "WANLink",
            dependencies: [
                "CChecksum", "CZstd", "Channels", "ClusterCore", "Cryptography", "TLS", nioCore, nioPosix, logging,
            ],
            swiftSettings: strict),
        .target(
            name: "Probes", dependencies: ["CLinux", "ClusterCore", "MariaDBClient", "ServerSettings", logging],
            swiftSettings: strict),

        // What the HTTP API is asked and answers. Most modules need these types, and not the server.
        .target(name: "APIModel", dependencies: ["CManual", "ClusterCore"], swiftSettings: strict),

        // What applications talk to.
        .target(name: "Statements", swiftSettings: strict),
        .target(
            name: "Proxy",
            dependencies: [
                "CZlib", "Channels", "ClusterCore", "MariaDBClient", "MariaDBWire", "Probes", "Statements", "TLS",
                logging, nioCore,
                nioPosix, .product(name: "ServiceLifecycle", package: "swift-service-lifecycle"),
            ],
            swiftSettings: strict),
        .target(
            name: "API",
            dependencies: [
                "APIModel", "CConsole", "CLinux", "Channels", "ClusterCore", "Cryptography", "MariaDBClient",
                "Platform", "Probes",
                "Statements", "TLS", logging, nioCore, nioPosix, .product(name: "Hummingbird", package: "hummingbird"),
                .product(name: "NIOHTTP1", package: "swift-nio"),
            ],
            swiftSettings: strict),

        // The host, the settings, and what all jobs share.
        .target(
            name: "Platform",
            dependencies: [
                "CCurl", "CLinux", "ClusterCore", logging, nioCore, nioPosix,
            ], swiftSettings: strict),
        .target(
            name: "Config",
            dependencies: [
                "APIModel", "Channels", "ClusterCore", "Cryptography", "MariaDBClient", "Platform", "ReplicatedLog",
                "Statements", "WANLink", .product(name: "TOMLKit", package: "TOMLKit"),
            ], swiftSettings: strict),
        .target(name: "Jobs", dependencies: ["ClusterCore", "Platform"], swiftSettings: strict),
        .target(
            name: "DataTransfer",
            dependencies: [
                "CLinux", "CZstd", "ClusterCore", "Cryptography", "MariaDBClient", "MariaDBWire", "Platform",
                "ServerSettings",
                "Statements",
            ],
            swiftSettings: strict),

        // The commit path, and the view of the cluster. No module above it sees Raft.
        .target(
            name: "Replication",
            dependencies: [
                "APIModel", "CSQLite", "ClusterCore", "Config", "DataTransfer", "Jobs", "MariaDBClient", "MariaDBWire",
                "Platform", "Probes", "ReplicatedLog", "WANLink", deques,
            ], swiftSettings: strict),

        // Reads the pages that a replica is about to change.
        .target(
            name: "Prefetch",
            dependencies: [
                "ClusterCore", "Config", "DataTransfer", "Jobs", "MariaDBClient", "MariaDBWire", "Platform", "Probes",
                "ReplicatedLog", "Replication", deques,
            ], swiftSettings: strict),

        // The control plane that both backends share.
        .target(
            name: "Orphans",
            dependencies: [
                "APIModel", "ClusterCore", "Cryptography", "DataTransfer", "MariaDBClient", "MariaDBWire", "Platform",
                "ReplicatedLog", "Replication",
            ], swiftSettings: strict),
        .target(
            name: "RowCheck",
            dependencies: [
                "ClusterCore", "DataTransfer", "MariaDBClient", "MariaDBWire", "Orphans", "Platform", "ReplicatedLog",
                deques,
            ], swiftSettings: strict),
        .target(
            name: "Verification",
            dependencies: ["APIModel", "ClusterCore", "DataTransfer", "Jobs", "MariaDBClient", "Platform"],
            swiftSettings: strict),
        .target(
            name: "Reconciler",
            dependencies: [
                "APIModel", "ClusterCore", "Config", "Jobs", "MariaDBClient", "Orphans", "Platform", "Probes",
                "ReplicatedLog", "Replication", "ServerSettings", "Verification", "WANLink",
            ], swiftSettings: strict),

        // The two backends. They do not import each other.
        .target(
            name: "MariaDBServer",
            dependencies: [
                "APIModel", "CLinux", "ClusterCore", "Config", "DataTransfer", "Jobs", "MariaDBClient", "MariaDBWire",
                "Orphans", "Platform", "Probes", "Reconciler", "ReplicatedLog", "Replication", "Statements",
                "Verification", "WANLink",
            ], swiftSettings: strict),
        .target(
            name: "Galera",
            dependencies: [
                "APIModel", "ClusterCore", "Config", "Cryptography", "DataTransfer", "Jobs", "MariaDBClient",
                "MariaDBWire", "Orphans", "Platform", "Probes", "Reconciler", "ReplicatedLog", "Replication",
                "RowCheck", "ServerSettings", "Statements", "TLS", "Verification", "WANLink",
            ], swiftSettings: strict),

        // Jobs that move data into or out of the cluster.
        .target(
            name: "Backups",
            dependencies: [
                "APIModel", "CExpat", "ClusterCore", "Config", "Cryptography", "DataTransfer", "Jobs",
                "MariaDBClient", "Platform", "Probes", "Reconciler", "ReplicatedLog", "Replication", "WANLink",
            ], swiftSettings: strict),
        // The commands that build a database of either backend from a backup. No running agent uses them.
        .target(
            name: "Restore",
            dependencies: [
                "APIModel", "AccessControl", "Backups", "ClusterCore", "Config", "DataTransfer", "Galera",
                "MariaDBClient", "MariaDBServer", "MariaDBWire", "Platform", "Probes", "ReplicatedLog", "Replication",
                "ServerSettings",
                "WANLink",
            ], swiftSettings: strict),
        .target(
            name: "Importer",
            dependencies: [
                "APIModel", "ClusterCore", "Config", "Cryptography", "DataTransfer", "Jobs", "MariaDBClient",
                "Platform", "Probes", "Reconciler", "ReplicatedLog", "Replication", "Statements", "WANLink",
            ], swiftSettings: strict),

        // Certificates, join tokens and API tokens.
        .target(
            name: "AccessControl",
            dependencies: [
                "API", "APIModel", "Channels", "ClusterCore", "Config", "Cryptography", "Jobs", "MariaDBClient",
                "Platform", "Probes", "Proxy", "ReplicatedLog", "Replication", "TLS", "WANLink",
            ], swiftSettings: strict),
        // Routing for `wolfscale proxy`, which has no database of its own.
        .target(
            name: "StandaloneProxy",
            dependencies: [
                "API", "APIModel", "AccessControl", "ClusterCore", "Config", "MariaDBClient", "Platform", "Probes",
                "Proxy", "WANLink", .product(name: "ServiceLifecycle", package: "swift-service-lifecycle"),
                .product(name: "NIOHTTP1", package: "swift-nio"),
            ], swiftSettings: strict),

        // Connects the parts to a running node, or to a standalone proxy.
        .target(
            name: "Agent",
            dependencies: [
                "API", "APIModel", "AccessControl", "Backups", "Channels", "ClusterCore", "Config", "Galera",
                "Importer", "Jobs", "MariaDBClient", "MariaDBServer", "MariaDBWire", "Orphans", "Platform", "Prefetch",
                "Probes", "Proxy", "Reconciler", "ReplicatedLog", "Replication", "StandaloneProxy", "Verification",
                "WANLink",
                .product(name: "ServiceLifecycle", package: "swift-service-lifecycle"),
                .product(name: "UnixSignals", package: "swift-service-lifecycle"),
                .product(name: "NIOHTTP1", package: "swift-nio"),
            ],
            swiftSettings: strict),

        // The executable `wolfscale`: its commands.
        .executableTarget(
            name: "CLI",
            dependencies: [
                "API", "APIModel", "AccessControl", "Agent", "Backups", "ClusterCore", "Config", "Cryptography",
                "Galera", "MariaDBClient", "MariaDBServer", "MariaDBWire", "Platform", "Probes", "ReplicatedLog",
                "Replication", "Restore", "ServerSettings", "WANLink", argumentParser,
            ],
            swiftSettings: strict),

        // Tests: one folder a module; Lab runs real servers.
        .testTarget(name: "ClusterCoreTests", dependencies: ["ClusterCore", "LabSupport"], swiftSettings: strict),
        .target(
            name: "DiskSimulation", dependencies: ["ClusterCore", "ReplicatedLog", nioCore],
            path: "Tests/DiskSimulation", swiftSettings: strict),
        .executableTarget(
            name: "Simulator",
            dependencies: [
                "APIModel", "ClusterCore", "Config", "ControlPlaneSupport", "DiskSimulation", "Galera", "GaleraModel",
                "Jobs", "MariaDBClient", "MariaDBWire", "Orphans", "Platform", "Proxy", "Reconciler", "ReplicatedLog",
                "Replication", "WANLink", "Statements", "Verification", nioCore, nioEmbedded, logging, argumentParser,
            ], path: "Tests/Simulator", swiftSettings: strict),
        .testTarget(name: "SimulationTests", dependencies: ["Simulator"], swiftSettings: strict),
        .testTarget(
            name: "ReplicatedLogTests",
            dependencies: [
                "CChecksum", "ClusterCore", "Cryptography", "DiskSimulation", "LabSupport", "ReplicatedLog", nioCore,
            ],
            swiftSettings: strict),
        .testTarget(
            name: "MariaDBWireTests",
            dependencies: ["ClusterCore", "LabSupport", "MariaDBWire", nioCore, nioPosix, nioEmbedded],
            swiftSettings: strict),
        .testTarget(
            name: "WANLinkTests",
            dependencies: [
                "CZstd", "Channels", "ClusterCore", "Cryptography", "LabSupport", "TLS", "WANLink", nioCore, nioPosix,
                nioEmbedded,
            ],
            swiftSettings: strict),
        .testTarget(name: "CryptographyTests", dependencies: ["Cryptography"], swiftSettings: strict),
        .testTarget(
            name: "TLSTests",
            dependencies: ["ClusterCore", "Cryptography", "LabSupport", "TLS", nioCore, nioEmbedded],
            swiftSettings: strict),
        .testTarget(name: "StatementsTests", dependencies: ["ClusterCore", "Statements"], swiftSettings: strict),
        .testTarget(
            name: "ProxyTests",
            dependencies: [
                "Channels", "ClusterCore", "LabSupport", "MariaDBClient", "MariaDBWire", "Proxy", "Statements", "TLS",
                nioCore, nioPosix, nioEmbedded,
            ],
            swiftSettings: strict),
        .testTarget(
            name: "APITests",
            dependencies: [
                "API", "APIModel", "ClusterCore", "Cryptography", "LabSupport", "MariaDBClient", "Probes", "Statements",
                "TLS", nioCore, nioPosix, .product(name: "NIOHTTP1", package: "swift-nio"),
            ],
            swiftSettings: strict),
        .testTarget(
            name: "MariaDBClientTests", dependencies: ["ClusterCore", "LabSupport", "MariaDBClient"],
            swiftSettings: strict),
        .testTarget(
            name: "ProbesTests",
            dependencies: ["ClusterCore", "LabSupport", "MariaDBClient", "Probes"],
            swiftSettings: strict),
        .target(name: "CGlobalExecutorHook", path: "Tests/CGlobalExecutorHook"),
        .target(
            name: "GaleraModel",
            dependencies: [
                "APIModel", "CZlib", "ClusterCore", "Config", "ControlPlaneSupport", "DiskSimulation", "Galera",
                "MariaDBClient", "MariaDBWire", "Orphans", "Platform", "Probes", "Reconciler", "ReplicatedLog",
                "Replication", "Verification", "WANLink",
            ], path: "Tests/GaleraModel", swiftSettings: strict),
        .target(
            name: "ControlPlaneSupport",
            dependencies: [
                "APIModel", "CGlobalExecutorHook", "ClusterCore", "Config", "DiskSimulation", "Jobs", "Platform",
                "Reconciler",
                "ReplicatedLog", "Replication", "WANLink",
            ], path: "Tests/ControlPlaneSupport",
            swiftSettings: strict),
        .testTarget(
            name: "JobsTests", dependencies: ["ClusterCore", "ControlPlaneSupport", "Jobs", "Platform"],
            swiftSettings: strict),
        .testTarget(
            name: "ReconcilerTests",
            dependencies: [
                "APIModel", "ClusterCore", "Config", "ControlPlaneSupport", "Platform", "Reconciler", "ReplicatedLog",
                "Replication",
            ], swiftSettings: strict),
        .testTarget(
            name: "PlatformTests", dependencies: ["ClusterCore", "Platform"],
            swiftSettings: strict),
        .testTarget(
            name: "ConfigTests", dependencies: ["APIModel", "ClusterCore", "Config", "Cryptography", "LabSupport"],
            swiftSettings: strict),
        .testTarget(
            name: "DataTransferTests",
            dependencies: ["ClusterCore", "Cryptography", "DataTransfer", "LabSupport", "MariaDBClient", "Platform"],
            swiftSettings: strict),
        .testTarget(
            name: "ReplicationTests",
            dependencies: [
                "API", "APIModel", "Agent", "ClusterCore", "MariaDBWire", "Platform", "ReplicatedLog", "Replication",
                "WANLink",
            ], swiftSettings: strict),
        .testTarget(
            name: "PrefetchTests",
            dependencies: [
                "ClusterCore", "LabSupport", "MariaDBClient", "MariaDBWire", "Prefetch", "ReplicatedLog", nioCore,
                logging,
            ], swiftSettings: strict),
        .testTarget(
            name: "RowCheckTests",
            dependencies: [
                "ClusterCore", "LabSupport", "MariaDBClient", "MariaDBWire", "ReplicatedLog", "RowCheck", nioCore,
                logging,
            ], swiftSettings: strict),
        .testTarget(
            name: "OrphansTests",
            dependencies: [
                "APIModel", "ClusterCore", "LabSupport", "MariaDBClient", "MariaDBServer", "MariaDBWire", "Orphans",
            ], swiftSettings: strict),
        .testTarget(
            name: "MariaDBServerTests",
            dependencies: [
                "APIModel", "ClusterCore", "Config", "ControlPlaneSupport", "DataTransfer", "Galera", "LabSupport",
                "MariaDBClient", "MariaDBServer", "MariaDBWire", "Orphans", "Platform", "Probes", "Reconciler",
                "ReplicatedLog", "Replication",
            ], swiftSettings: strict),
        .testTarget(
            name: "GaleraTests",
            dependencies: [
                "APIModel", "ClusterCore", "Config", "ControlPlaneSupport", "Cryptography", "DataTransfer", "Galera",
                "GaleraModel",
                "Jobs", "LabSupport", "MariaDBClient", "MariaDBWire", "Orphans", "Platform", "Probes", "Reconciler",
                "ReplicatedLog", "Replication", "RowCheck", "ServerSettings", "Verification", "WANLink",
            ], swiftSettings: strict),
        .testTarget(
            name: "BackupsTests",
            dependencies: [
                "APIModel", "Backups", "ClusterCore", "Config", "ControlPlaneSupport", "Cryptography", "DataTransfer",
                "Galera", "Jobs", "LabSupport", "MariaDBClient", "MariaDBServer", "MariaDBWire", "Platform", "Probes",
                "Reconciler", "ReplicatedLog", "Replication", "Restore", "WANLink",
            ],
            swiftSettings: strict),
        .testTarget(
            name: "ImporterTests",
            dependencies: [
                "APIModel", "ClusterCore", "ControlPlaneSupport", "DataTransfer", "Importer", "LabSupport",
                "MariaDBClient", "Platform", "Reconciler",
            ],
            swiftSettings: strict
        ),
        .testTarget(
            name: "VerificationTests",
            dependencies: [
                "APIModel", "ClusterCore", "ControlPlaneSupport", "DataTransfer", "Jobs", "MariaDBClient",
                "MariaDBServer", "Platform", "Verification",
            ],
            swiftSettings: strict),
        .testTarget(
            name: "AccessControlTests",
            dependencies: [
                "API", "AccessControl", "ClusterCore", "Config", "LabSupport", "MariaDBClient", "Platform", "Proxy",
                "WANLink",
            ],
            swiftSettings: strict),
        .testTarget(
            name: "StandaloneProxyTests",
            dependencies: ["API", "APIModel", "ClusterCore", "Config", "Proxy", "StandaloneProxy"],
            swiftSettings: strict),
        .testTarget(
            name: "AgentTests",
            dependencies: [
                "API", "APIModel", "AccessControl", "Agent", "Backups", "ClusterCore", "Config", "ControlPlaneSupport",
                "Cryptography", "DataTransfer", "Importer", "LabSupport", "MariaDBServer", "MariaDBWire", "Orphans",
                "Platform", "Probes", "Reconciler", "ReplicatedLog", "Replication", "WANLink",
            ], swiftSettings: strict),
        .testTarget(
            name: "CLITests",
            dependencies: [
                "API", "APIModel", "AccessControl", "CLI", "ClusterCore", "Config", "DataTransfer", "LabSupport",
                "MariaDBServer", "Platform", "Probes", "ReplicatedLog", "Replication", "ServerSettings", "Verification",
                "WANLink",
            ], swiftSettings: strict),
        .testTarget(
            name: "LabTests",
            dependencies: [
                "ClusterCore", "Config", "ControlPlaneSupport", "Galera", "GaleraModel", "LabSupport", "MariaDBClient",
                "MariaDBWire", "Platform", "Probes", "Replication", "ServerSettings", "WANLink",
            ],
            exclude: ["Clients", "Corpus/statements.sql"], swiftSettings: strict),
        .target(
            name: "LabSupport", dependencies: ["CCurl", "CLinux", "ClusterCore", "MariaDBClient", nioCore, nioPosix],
            path: "Tests/Support", exclude: ["bin"],
            swiftSettings: strict),
        .executableTarget(
            name: "wolfscale-lab",
            dependencies: ["CMariaDB", "ClusterCore", "LabSupport", "MariaDBClient", argumentParser],
            path: "Tests/Lab", swiftSettings: strict),
    ]
)

// The fuzzer links libFuzzer, so only scripts/sanitize.sh builds it.
if Context.environment["WOLFSCALE_FUZZER"] != nil {
    package.targets.append(
        .executableTarget(
            name: "wolfscale-fuzzer",
            dependencies: [
                "API", "CChecksum", "ClusterCore", "MariaDBWire", "Proxy", "ReplicatedLog", "Replication", "Statements",
                "WANLink", nioCore,
            ], path: "Tests/Fuzzer", swiftSettings: strict))
}
