import ClusterCore
import Foundation
import Logging
import MariaDBClient
import NIOCore
import Platform
import ReplicatedLog
import WANLink

extension Configuration {
    /// A managed server's socket, or the one to use for an attached server; nil when that is reached by TCP.
    package var socketPath: String? {
        database.managed ? MariaDBPaths(dataDirectory: node.dataDirectory).socket : database.socket
    }

    /// Where to listen for the other members. Without certificates a wildcard address means loopback, unless
    /// `tls.required = false`.
    package var peerBinding: PeerAddress {
        var address = PeerAddress(node.bindAddress) ?? PeerAddress(host: "127.0.0.1", port: 7654)
        if tls.required, !usesTLS { address = address.wildcardAsLoopback }
        if address.host == "*" { address.host = "0.0.0.0" }
        return address
    }

    /// The address at which other members connect to this node.
    ///
    /// - Parameter port: The port that the listener actually bound.
    package func advertisedAddress(port: Int) -> String {
        node.advertiseAddress ?? PeerAddress(host: advertisedHost, port: port).description
    }

    /// The HTTP API's address for other members, prefixed with `https://` for TLS; empty if they cannot reach it.
    package var advertisedAPI: String {
        guard api.enabled, let bind = PeerAddress(api.bindAddress) else { return "" }
        let scheme = apiCertificate == nil ? "" : "https://"
        let advertised = node.advertiseAddress.flatMap { PeerAddress($0) }
        guard bind.isWildcard else {
            // On another host, a loopback address would lead to that host's own API.
            let hasMembersElsewhere = !(advertised ?? peerBinding).isLoopback
            return bind.isLoopback && hasMembersElsewhere ? "" : scheme + bind.description
        }
        return scheme + PeerAddress(host: advertisedHost, port: bind.port).description
    }

    /// Where this machine's own commands reach the HTTP API; nil when it is switched off.
    package var localAPI: PeerAddress? { api.enabled ? PeerAddress(api.bindAddress)?.wildcardAsLoopback : nil }

    /// Raft's tick interval while no leader holds a lease.
    package var raftTickInterval: TimeAmount {
        .milliseconds(Int64(min(20, max(5, cluster.electionTimeoutMinMs / 20))))
    }

    /// The TCP address at which local clients reach this node's database.
    package var localSQL: PeerAddress {
        var address = PeerAddress(host: database.host, port: database.port).wildcardAsLoopback
        if address.host == "localhost" { address.host = "127.0.0.1" }
        return address
    }

    /// How other members reach this node's database; on loopback when it listens there only.
    package var advertisedSQL: String {
        let address = PeerAddress(host: database.host, port: database.port)
        guard address.isWildcard else { return localSQL.description }
        return PeerAddress(host: advertisedHost, port: address.port).description
    }

    /// The host name under which other machines reach this node.
    private var advertisedHost: String {
        if let advertised = node.advertiseAddress.flatMap({ PeerAddress($0) }) { return advertised.host }
        return peerBinding.isWildcard ? ProcessInfo.processInfo.hostName : peerBinding.host
    }

    package func raftConfiguration(_ node: NodeNumber) -> RaftSettings {
        RaftSettings(
            node: node, electionTimeoutMin: .milliseconds(cluster.electionTimeoutMinMs),
            electionTimeoutMax: .milliseconds(cluster.electionTimeoutMaxMs),
            heartbeatInterval: .milliseconds(cluster.heartbeatIntervalMs),
            disableAutoElection: cluster.disableAutoElection, seed: UInt64.random(in: 0 ... .max))
    }

    /// Whether this node has been a member of a cluster. A log that cannot be listed counts too.
    package var hasLog: Bool {
        let path: String = node.dataDirectory + "/wal"
        do { return try !FileManager.default.contentsOfDirectory(atPath: path).isEmpty } catch {
            return FileManager.default.fileExists(atPath: path)
        }
    }

    /// Where a managed server listens.
    package var databaseAddresses: [PeerAddress] {
        ([database.host] + database.extraHosts).map { PeerAddress(host: $0, port: database.port) }
    }

    package var makesBackups: Bool { backup.destination != nil && node.role.hasDatabase }

    /// The compression of log batches on disk.
    package var logCodec: CompressionCodec { wal.compression ? .lz4 : .none }

    package func peerNetwork(logger: Logger) -> PeerNetwork.Configuration {
        let bind = peerBinding
        var network = PeerNetwork.Configuration(
            bindHost: bind.host, bindPort: bind.port, timeout: .milliseconds(link.timeoutMs), logger: logger)
        network.windowBytes = link.windowMB << 20
        network.streams = link.streams
        network.compresses = link.compression == .zstd
        network.congestion = link.congestion == .system ? nil : link.congestion.rawValue
        return network
    }

    /// Where this agent reaches its database.
    package var sqlAddress: SQLConfiguration.Address {
        socketPath.map { .unix($0) } ?? .tcp(host: database.host, port: database.port)
    }

    /// How the agent logs in to a server that it does not run.
    package func attachedAdministration() throws(ConfigurationError) -> SQLConfiguration {
        SQLConfiguration(
            address: sqlAddress, user: database.user, password: try databasePassword(), connectTimeout: .seconds(5))
    }

    /// The password of `database.user`, from the setting or the password file; nil if neither is set.
    package func databasePassword() throws(ConfigurationError) -> String? {
        guard let path = database.passwordFile else { return database.password }
        if !galera.endpoints.isEmpty, access(path, F_OK) != 0, errno == ENOENT {
            throw ConfigurationError(
                "database.password_file: \(path) does not exist; `wolfscale bridge prepare` creates it")
        }
        return try Configuration.secret(in: path, key: "database.password_file")
    }

    /// The HTTP API's bearer token; nil when no file is named.
    package func apiToken() throws(ConfigurationError) -> String? {
        guard let path = api.tokenFile else { return nil }
        return try Configuration.secret(in: path, key: "api.token_file")
    }

    /// The secret that grants the role monitor; nil when no file is named.
    package func apiMonitorToken() throws(ConfigurationError) -> String? {
        guard let path = api.monitorTokenFile else { return nil }
        return try Configuration.secret(in: path, key: "api.monitor_token_file")
    }

    static func secret(in path: String, key: String) throws(ConfigurationError) -> String {
        let text: String
        do { text = try String(contentsOfFile: path, encoding: .utf8) } catch {
            throw ConfigurationError(
                """
                \(key): \(path) cannot be read: \(error.readableReason). Check the path, and that the agent's \
                user may read the file
                """)
        }
        let secret = text.trimmingCharacters(in: .newlines)
        guard !secret.isEmpty else {
            throw ConfigurationError("\(key): \(path) is empty; put the secret into it, or correct the path")
        }
        return secret
    }

    /// How long a disk or a commit may make no progress before it counts as stalled. It grows with the election
    /// timeout, since a long one means that long pauses are expected.
    package var stallLimit: Duration { max(.seconds(5), .milliseconds(cluster.electionTimeoutMinMs)) }

    /// Warnings about valid but risky settings, which are logged at startup.
    package var warnings: [String] {
        var warnings: [String] = []
        if let bind = PeerAddress(node.bindAddress), tls.required, !usesTLS, bind.isWildcard {
            warnings.append(
                "without certificates only members on this machine can reach this node (\(peerBinding)); "
                    + "run `wolfscale cert init` on one host, and `wolfscale cert issue NODE` there for each other member; tls.required = false opens it to a trusted network"
            )
        }
        if !tls.required, !usesTLS, !peerBinding.isLoopback {
            warnings.append(
                """
                members talk unencrypted and unauthenticated on \(peerBinding), as tls.required = false allows. \
                Unless you trust that network, make certificates: \
                /usr/share/doc/wolfscale/docs/run/security.md#certificates
                """)
        }
        if let apiExposure { warnings.append(apiExposure) }
        if let unencryptedWarning { warnings.append(unencryptedWarning) }
        if !wal.fsync {
            warnings.append(
                "wal.fsync = false: a loss of power loses confirmed writes. Remove this setting, except in tests")
        }
        if link.timeoutMs < cluster.heartbeatIntervalMs {
            warnings.append(
                """
                link.timeout_ms is below cluster.heartbeat_interval_ms: links may time out between heartbeats. Raise \
                link.timeout_ms
                """)
        }
        return warnings
    }
}

extension PeerAddress {
    package var isWildcard: Bool { host == "0.0.0.0" || host == "::" || host == "*" }

    /// The address with a wildcard host replaced by loopback of the same family.
    package var wildcardAsLoopback: PeerAddress {
        isWildcard ? PeerAddress(host: host == "::" ? "::1" : "127.0.0.1", port: port) : self
    }
}
