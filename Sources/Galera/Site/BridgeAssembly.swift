import ClusterCore
import Config
import Logging
import MariaDBClient
import MariaDBWire
import NIOPosix
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication
import WANLink

/// Puts the bridge's part of a node together.
package struct BridgeAssembly {
    package let configuration: Configuration
    package let threads: NIOThreadPool
    package let logger: Logger

    package init(configuration: Configuration, threads: NIOThreadPool, logger: Logger) {
        self.configuration = configuration
        self.threads = threads
        self.logger = logger
    }

    package static func login(_ configuration: Configuration) throws -> SQLLogin {
        try SQLLogin(
            user: configuration.database.user, password: configuration.databasePassword(), encryptedAs: configuration)
    }

    @NodeLoop
    package func makeDriver(
        _ identity: MemberIdentity, leadership: Leadership, relayServer: BinlogServer
    ) throws -> BridgeDriver {
        let login = try Self.login(configuration)
        let address = try relayAddress(port: relayServer.localPort)
        let settings = BridgeDriver.Settings(
            number: identity.number, login: login,
            fragmentBytesMax: configuration.wal.maxFragmentKB << 10,
            orphanDirectory: configuration.node.dataDirectory + "/orphans",
            configuration: configuration)
        return BridgeDriver(
            site: GaleraSite(configuration, login: login, logger: logger),
            capture: BridgeCapture(consensus: leadership.consensus, configuration: configuration, logger: logger),
            leadership: leadership,
            grant: RelayGrant(server: relayServer, address: address, settings: configuration.relay),
            threads: threads, settings: settings, logger: logger)
    }

    /// What the Galera nodes are told to connect to.
    private func relayAddress(port: Int) throws -> PeerAddress {
        if let advertised = configuration.relay.advertiseAddress {
            guard let address = PeerAddress(advertised) else {
                throw AgentError("relay.advertise_address = \(advertised) is not host:port")
            }
            return address
        }
        guard let bind = PeerAddress(configuration.relay.bindAddress), !bind.isWildcard else {
            throw AgentError(
                "relay.advertise_address is missing: say by which address the Galera nodes reach this agent's relay")
        }
        return PeerAddress(host: bind.host, port: port)
    }

    /// Which Galera cluster this is, for the membership. Nil when the node has none beside it.
    package static func identify(_ configuration: Configuration) async throws -> GaleraIdentity? {
        guard configuration.replication.mode == .async, configuration.node.role.hasDatabase else { return nil }
        let login = try login(configuration)
        var reasons: [String] = []
        var found: GaleraIdentity?
        var own = GTIDState()
        for endpoint in configuration.galera.endpoints.sorted(by: { $0.weight > $1.weight }) {
            let name = "\(endpoint.host):\(endpoint.port)"
            let runner = SQLRunner(
                login.configuration(
                    host: endpoint.host, port: endpoint.port, initStatements: GaleraProbe.initStatements),
                name: "identify")
            defer { runner.close() }
            do {
                let seen = try await runner.run { session throws(SQLError) in
                    try GaleraProbe.observeInSync(session, channel: GaleraSite.channelName)
                }
                let assessment = EndpointAssessment(seen, expected: nil)
                guard assessment.verdict == .healthy || assessment.verdict == .degraded else {
                    reasons.append("\(name) is \(assessment.verdict.rawValue): \(assessment.reason)")
                    continue
                }
                if found == nil { found = GaleraIdentity(stateID: seen.stateID, domain: seen.domain, baseline: "") }
                // Of its own writes only: other domains are single nodes' own, or come from elsewhere. Nodes that got their state from
                // another begin their binlogs at a GTID that nobody wrote, so each is asked.
                own.advance(to: GTIDState(seen.binlogState.gtids.filter { $0.domain == found?.domain }))
            } catch { reasons.append("\(name): \(error)") }
        }
        found?.baseline = own.description
        if let found { return found }
        throw AgentError(
            "no healthy Galera node to begin with: \(reasons.joined(separator: "; ")). A bridge must see its cluster once to know "
                + "it again")
    }
}
