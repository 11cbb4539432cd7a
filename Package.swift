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
    platforms: [.macOS(.v15)],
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
        .systemLibrary(name: "COpenSSL", pkgConfig: "openssl", providers: [.apt(["libssl-dev"])]),
        .target(name: "CChecksum"),
        .target(name: "CLinux"),
        // The web console's files, which console.c puts into the program.
        .target(
            name: "CConsole",
            exclude: [
                "index.html", "console.css", "console.js", "view.js", "bridge.js", "chart.js",
                "actions.js", "dom.js", "format.js", "token.js",
            ]),

        // Decisions: pure values, without I/O and without a clock.
        .target(name: "ClusterCore", dependencies: [deques], exclude: ["Raft/README.md"], swiftSettings: strict),

        // Digests, encryption, certificates and TLS, by Debian's OpenSSL.
        .target(name: "Cryptography", dependencies: ["COpenSSL"], swiftSettings: strict),
        .target(name: "TLS", dependencies: ["COpenSSL", "Cryptography", nioCore], swiftSettings: strict),

        .target(name: "Channels", dependencies: [nioCore, logging], swiftSettings: strict),

        // The log, the wire protocols and the links. They do not import each other; Agent connects them.
        .target(
            name: "ReplicatedLog",
            dependencies: ["ClusterCore", "CLZ4", "CChecksum", nioCore, logging, "Cryptography"],
            exclude: ["README.md"], swiftSettings: strict),
        .target(
            name: "MariaDBWire",
            dependencies: [
                "Channels", "ClusterCore", "CZlib", "Statements", nioCore, nioPosix, logging,
                "Cryptography", "TLS",
            ],
            swiftSettings: strict),
        .target(name: "MariaDBClient", dependencies: ["CMariaDB"], swiftSettings: strict),
        .target(
            name: "WANLink",
            dependencies: [
                "Channels", "ClusterCore", "CChecksum", "CLZ4", "CZstd", nioCore, nioPosix, "TLS",
                "Cryptography", logging,
            ],
            swiftSettings: strict),
        .target(name: "Probes", dependencies: ["ClusterCore", "MariaDBClient", logging], swiftSettings: strict),

        // Reads, writes and sums the rows of tables, by SQL.
        .target(name: "Tables", dependencies: ["ClusterCore", "MariaDBClient"], swiftSettings: strict),

        // What the HTTP API is asked and answers. Most modules need these types, and not the server.
        .target(name: "APIModel", dependencies: ["ClusterCore"], swiftSettings: strict),

        // What applications talk to.
        .target(name: "Statements", swiftSettings: strict),
        .target(
            name: "Proxy",
            dependencies: [
                "Channels", "ClusterCore", "CZlib", "MariaDBWire", "Probes", "Statements", logging, nioCore, nioPosix,
                "TLS", "Cryptography",
                .product(name: "ServiceLifecycle", package: "swift-service-lifecycle"),
            ],
            swiftSettings: strict),
        .target(
            name: "API",
            dependencies: [
                "APIModel", "CConsole", "CLinux", "Channels", "ClusterCore", "Cryptography", "MariaDBClient", "Probes",
                "Statements", "TLS", logging, nioCore, nioPosix,
                .product(name: "Hummingbird", package: "hummingbird"),
                .product(name: "NIOHTTP1", package: "swift-nio"),
            ],
            swiftSettings: strict),

        // What all parts of a running node share: its configuration, its log, and the other members.
        .target(
            name: "NodeRuntime",
            dependencies: [
                "APIModel", "CLinux", "CSQLite", "ClusterCore", "Cryptography", "MariaDBClient", "MariaDBWire",
                "Probes", "Proxy",
                "ReplicatedLog", "Statements", "Tables", "WANLink", deques, logging, nioCore, nioPosix,
                .product(name: "TOMLKit", package: "TOMLKit"),
            ],
            swiftSettings: strict),

        // Keeps a database, or a Galera site, in its role.
        .target(
            name: "Keeper",
            dependencies: [
                "APIModel", "CLinux", "CZstd", "ClusterCore", "Cryptography", "MariaDBClient", "MariaDBWire",
                "NodeRuntime", "Probes", "ReplicatedLog", "TLS", "Tables", "WANLink",
            ], swiftSettings: strict),

        // What else a node does with its database. They do not import each other.
        .target(
            name: "Backups",
            dependencies: [
                "APIModel", "CCurl", "ClusterCore", "Cryptography", "Keeper", "MariaDBClient", "NodeRuntime", "Probes",
                "ReplicatedLog", "Tables", "WANLink",
            ], swiftSettings: strict),
        .target(
            name: "Importer",
            dependencies: [
                "APIModel", "ClusterCore", "Cryptography", "Keeper", "MariaDBClient", "NodeRuntime", "Probes",
                "ReplicatedLog", "Statements", "Tables", "WANLink",
            ], swiftSettings: strict),
        .target(
            name: "Verification",
            dependencies: [
                "APIModel", "ClusterCore", "Keeper", "MariaDBClient", "MariaDBWire", "NodeRuntime", "ReplicatedLog",
                "Statements", "Tables",
            ], swiftSettings: strict),

        // Connects the parts to a running node, or to a standalone proxy.
        .target(
            name: "Agent",
            dependencies: [
                "API", "APIModel", "Backups", "Channels", "ClusterCore", "Cryptography", "Importer", "Keeper",
                "MariaDBClient", "MariaDBWire", "NodeRuntime", "Probes", "Proxy", "ReplicatedLog", "TLS",
                "Verification", "WANLink",
                .product(name: "ServiceLifecycle", package: "swift-service-lifecycle"),
                .product(name: "UnixSignals", package: "swift-service-lifecycle"),
                .product(name: "NIOHTTP1", package: "swift-nio"),
            ],
            swiftSettings: strict),

        // The executable `wolfscale`: its commands.
        .executableTarget(
            name: "CLI",
            dependencies: [
                "API", "APIModel", "Agent", "Backups", "ClusterCore", "Cryptography", "Keeper", "MariaDBClient",
                "MariaDBWire", "NodeRuntime", "Probes", "ReplicatedLog", "WANLink",
                argumentParser,
            ],
            swiftSettings: strict),

        // Tests: one folder a module; Lab runs real servers.
        .testTarget(name: "ClusterCoreTests", dependencies: ["ClusterCore", "LabSupport"], swiftSettings: strict),
        .target(
            name: "DiskSimulation", dependencies: ["ReplicatedLog", "ClusterCore", nioCore],
            path: "Tests/DiskSimulation", swiftSettings: strict),
        .executableTarget(
            name: "Simulator",
            dependencies: [
                "ClusterCore", "DiskSimulation", "MariaDBWire", "Proxy", "ReplicatedLog", "Statements", nioCore,
                nioEmbedded, logging, argumentParser,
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
            dependencies: ["MariaDBWire", "ClusterCore", "LabSupport", nioCore, nioPosix, nioEmbedded],
            swiftSettings: strict),
        .testTarget(
            name: "WANLinkTests",
            dependencies: [
                "CZstd", "Channels", "ClusterCore", "Cryptography", "LabSupport", "WANLink", nioCore, nioPosix,
                nioEmbedded, "TLS",
            ],
            swiftSettings: strict),
        .testTarget(name: "CryptographyTests", dependencies: ["Cryptography"], swiftSettings: strict),
        .testTarget(
            name: "TLSTests",
            dependencies: ["ClusterCore", "Cryptography", "LabSupport", "TLS", nioCore, nioEmbedded],
            swiftSettings: strict),
        .testTarget(name: "StatementsTests", dependencies: ["Statements", "ClusterCore"], swiftSettings: strict),
        .testTarget(
            name: "ProxyTests",
            dependencies: [
                "Proxy", "ClusterCore", "MariaDBClient", "MariaDBWire", "Statements", "TLS", "LabSupport", nioCore,
                nioPosix,
                nioEmbedded,
            ],
            swiftSettings: strict),
        .testTarget(
            name: "APITests",
            dependencies: [
                "API", "APIModel", "ClusterCore", "Cryptography", "LabSupport", "MariaDBClient", "Probes", "Statements",
                "TLS", nioCore,
                nioPosix, .product(name: "NIOHTTP1", package: "swift-nio"),
            ],
            swiftSettings: strict),
        .testTarget(name: "MariaDBClientTests", dependencies: ["MariaDBClient", "LabSupport"], swiftSettings: strict),
        .testTarget(
            name: "ProbesTests", dependencies: ["Probes", "ClusterCore", "MariaDBClient", "LabSupport"],
            swiftSettings: strict),
        .testTarget(name: "TablesTests", dependencies: ["Tables"], swiftSettings: strict),
        .testTarget(
            name: "NodeRuntimeTests",
            dependencies: [
                "APIModel", "ClusterCore", "Cryptography", "LabSupport", "MariaDBWire", "NodeRuntime", "ReplicatedLog",
                "WANLink",
            ],
            swiftSettings: strict),
        .testTarget(
            name: "KeeperTests",
            dependencies: [
                "APIModel", "ClusterCore", "Keeper", "LabSupport", "MariaDBClient", "MariaDBWire", "NodeRuntime",
                "Probes", "ReplicatedLog", "Tables", "WANLink",
            ], swiftSettings: strict),
        .testTarget(
            name: "BackupsTests",
            dependencies: [
                "Backups", "ClusterCore", "Cryptography", "Keeper", "LabSupport", "NodeRuntime", "ReplicatedLog",
            ],
            swiftSettings: strict),
        .testTarget(
            name: "ImporterTests", dependencies: ["ClusterCore", "Importer", "Keeper", "Tables"], swiftSettings: strict
        ),
        .testTarget(name: "VerificationTests", dependencies: ["Tables", "Verification"], swiftSettings: strict),
        .testTarget(
            name: "AgentTests",
            dependencies: [
                "API", "APIModel", "Agent", "Backups", "ClusterCore", "Cryptography", "Importer", "Keeper",
                "LabSupport",
                "MariaDBClient", "MariaDBWire", "NodeRuntime", "Probes", "Proxy", "ReplicatedLog", "Tables",
                "Verification", "WANLink",
            ], swiftSettings: strict),
        .testTarget(
            name: "CLITests",
            dependencies: [
                "API", "APIModel", "Agent", "CLI", "ClusterCore", "LabSupport", "NodeRuntime", "Probes", "Tables",
                "Verification",
                "WANLink",
            ], swiftSettings: strict),
        .testTarget(
            name: "LabTests", dependencies: ["LabSupport", "MariaDBClient", "ClusterCore"],
            exclude: ["Clients", "Corpus/statements.sql"], swiftSettings: strict),
        .target(
            name: "LabSupport", dependencies: ["MariaDBClient", "ClusterCore", "CLinux", nioCore, nioPosix],
            path: "Tests/Support", exclude: ["bin"],
            swiftSettings: strict),
        .executableTarget(
            name: "wolfscale-lab",
            dependencies: [
                "LabSupport", "MariaDBClient", "ClusterCore", "CMariaDB",
                argumentParser,
            ],
            path: "Tests/Lab", swiftSettings: strict),
    ]
)
