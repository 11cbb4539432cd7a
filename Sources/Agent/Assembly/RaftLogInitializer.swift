import ClusterCore
import Config
import Foundation
import Galera
import Logging
import MariaDBClient
import MariaDBServer
import NIOCore
import Platform
import Probes
import ReplicatedLog
import Replication
import WANLink

/// Provides the node's log at startup: finds the existing one, bootstraps a cluster, or joins one.
///
/// A node without a usable log is a new member. It gets a new log, a new number, and no vote until it has caught up.
struct RaftLogInitializer: Sendable {
    let configuration: Configuration
    let directory: AgentDataDirectory
    let store: NodeStateStore
    let network: PeerNetwork
    /// The unmanaged server; nil if the agent runs its own.
    let attached: UnmanagedMariaDB?
    let clock: any NodeClock
    let logger: Logger

    struct PreparedLog {
        var identity: MemberIdentity
        /// Whether a new member should start from a copy of the database instead of replaying the log.
        var isCopyQuicker = false
    }

    func run(_ mode: NodeStartMode) async throws -> PreparedLog {
        let newLog = LogIncarnationID(UInt64.random(in: 0 ... .max))
        try migratePreviousRelease(newLog)
        if try OpenedRaftLog.contents(of: directory.wal) == .orphanedSegments {
            let aside = try directory.setLogAside()
            logger.warning(
                "the log has no metadata file, so it cannot be used. It was moved aside, and this node joins as a new member",
                metadata: ["moved_to": "\(aside)"])
        }
        if let known = try OpenedRaftLog.metadata(in: directory.wal) {
            try configuration.check(known.identity)
            try await ReplacedAgentCheck(network: network, client: .init(network: network, logger: logger)).run(known)
            if case .join(let address, _) = mode { try await confirm(known, at: address) }
            logger.notice(
                "continuing as a member",
                metadata: ["cluster": "\(known.identity.clusterName)"])
            return PreparedLog(identity: known.identity)
        }
        switch mode {
        case .bootstrap: return PreparedLog(identity: try await bootstrap(newLog))
        case .join(let address, _): return try await join([address], newLog)
        case .rejoin(let addresses): return try await join(addresses, newLog)
        case .resume:
            guard !configuration.cluster.peers.isEmpty else {
                if hasDatabase { throw Self.databaseWithoutLog(directory) }
                // In a container's command, --bootstrap would create a second cluster once the volume is lost.
                if configuration.cluster.autoBootstrap {
                    throw AgentError(
                        "cluster.auto_bootstrap needs cluster.peers. List all members there, including this node, "
                            + "or in WOLFSCALE_CLUSTER_PEERS: db1:7654,db2:7654,db3:7654")
                }
                throw AgentError(
                    "this node is not in a cluster yet. To create one, run `wolfscale start --bootstrap`. To join one, run "
                        + "`wolfscale join HOST:PORT`, or list its members in cluster.peers")
            }
            guard configuration.cluster.autoBootstrap else {
                return try await join(configuration.cluster.peers, newLog)
            }
            return try await AutomaticBootstrap(
                formationReport(), configuration: configuration, network: network, clock: clock, logger: logger
            ).run {
                try await formationReport()
            } join: {
                try await join($0, newLog, onPostponed: $1)
            } bootstrap: {
                PreparedLog(identity: try await bootstrap(newLog))
            }
        }
    }

    private func formationReport() async throws -> ClusterFormation.Report {
        var report = ClusterFormation.Report(
            address: configuration.advertisedAddress(port: network.localPort), peers: configuration.cluster.peers,
            epoch: .random(in: 0 ... .max))
        report.holdsData = try await attached?.holdsData() ?? hasDatabase
        if let site = try await GaleraClusterIdentity.survey(configuration) {
            (report.ownDomain, report.domains) = (site.identity.domain, site.domains)
            report.siteHasTables = try await configuration.summarizeGaleraCluster()?.contents.isEmpty == false
        }
        return report
    }

    private func migratePreviousRelease(_ log: LogIncarnationID) throws {
        guard let previous = try store.previousLog(named: log) else { return }
        if try OpenedRaftLog.contents(of: directory.wal) == .orphanedSegments {
            try OpenedRaftLog.adopt(previous, in: directory.wal)
            logger.notice("converted the data directory of an earlier release, which can no longer use it")
        }
        try store.forgetPreviousLog()
    }

    /// Checks a `join` on a node that already has a log: the address may belong to another cluster, or the node may
    /// have been removed. Without an answer, the node keeps its membership.
    private func confirm(_ known: LogMetadata, at address: String) async throws {
        let identity = known.identity
        try await network.eventLoop.submit { [network] in
            network.setIdentity(
                LocalHandshakeIdentity(clusterID: identity.clusterID, number: identity.number, id: identity.nodeID))
        }.get()
        let member = Member(
            id: identity.nodeID, number: identity.number, role: configuration.node.role, site: configuration.node.site,
            address: configuration.advertisedAddress(port: network.localPort), api: configuration.advertisedAPI)
        let answer = await PeerRequestClient(network: network, logger: logger).ask(.readdress(member), address)
        guard case .success(.refused(let reason)) = answer else { return }
        throw AgentError(
            "\(address) does not accept this node: \(reason). This node has a log in \(directory.wal). To join as a new member, move "
                + "\(configuration.node.dataDirectory) aside and run the command again")
    }

    /// Whether the agent installed a database here before.
    private var hasDatabase: Bool {
        configuration.database.managed
            && FileManager.default.fileExists(atPath: configuration.node.dataDirectory + "/mariadb/mysql")
    }

    private static func databaseWithoutLog(_ directory: AgentDataDirectory) -> AgentError {
        AgentError(
            "this node has a database but no log (\(directory.wal)). To return to its cluster, run "
                + "`wolfscale join HOST:PORT` with the address of any other member")
    }

    /// The first entry of a new cluster's log is its membership: this node alone.
    private func bootstrap(_ log: LogIncarnationID) async throws -> MemberIdentity {
        // With an empty log, a new member's empty database could later replace the existing data.
        if hasDatabase { throw Self.databaseWithoutLog(directory) }
        guard configuration.replication.delaySeconds == 0 else {
            throw AgentError(
                "the first member takes the writes, so it cannot be delayed. Remove replication.delay_seconds here, or "
                    + "bootstrap at another member and let this one join")
        }
        // The summary is refused for a Galera cluster that is not prepared.
        if try await configuration.summarizeGaleraCluster() != nil {
            for failure in try GaleraRestoreTarget.prepareForBootstrap(configuration, clock: clock) {
                logger.warning("\(failure)")
            }
        }
        let held = try await attached?.heldTransactions()
        if let held {
            logger.notice(
                "the server holds data; the cluster begins with it", metadata: ["position": "\(held.position)"])
        }
        let cluster = RaftClusterBootstrap(
            configuration: configuration, port: network.localPort,
            galera: try await GaleraClusterIdentity.identify(configuration), logger: logger)
        return try cluster.make(
            in: directory.wal, log: log, holding: held.map { RaftClusterBootstrap.InitialData(state: $0) })
    }

    private func join(
        _ addresses: [String], _ log: LogIncarnationID, onPostponed: PeerRequestClient.PostponementHandler = { _ in }
    ) async throws -> PreparedLog {
        let isNew = configuration.node.role.hasDatabase && configuration.database.managed && !hasDatabase
        let summary = try await configuration.summarizeGaleraCluster(watchingForWrites: true)
        var applicant = PeerRequest.JoinRequest(
            id: configuration.node.id, role: configuration.node.role, site: configuration.node.site,
            address: configuration.advertisedAddress(port: network.localPort), api: configuration.advertisedAPI,
            clusterName: configuration.cluster.name ?? "",
            galera: try await GaleraClusterIdentity.identify(configuration),
            log: log)
        applicant.summary = summary
        let welcome = try await PeerRequestClient(network: network, logger: logger).join(
            applicant, through: addresses, clock: clock, onPostponed: onPostponed)
        let identity = MemberIdentity(
            clusterName: welcome.clusterName, clusterID: welcome.clusterID, nodeID: configuration.node.id,
            number: welcome.number, clusterSecret: welcome.clusterSecret)
        try MemberCertificateRevoker.learn(welcome.removed ?? [:], in: store)
        try OpenedRaftLog.join(
            in: directory.wal, log: log, identity: identity,
            membership: MembershipRecord(position: welcome.position ?? .zero, membership: welcome.membership))
        logger.notice("joined", metadata: ["cluster": "\(identity.clusterName)", "number": "\(identity.number)"])
        return PreparedLog(identity: identity, isCopyQuicker: isNew && welcome.isCopyQuicker == true)
    }
}

/// Checks settings, keys and ports before anything starts, so that a failure leaves nothing to undo.
struct AgentStartupChecks {
    let configuration: Configuration

    func run() throws {
        // Configuration mistakes stop only a new node, so that an upgrade stops no existing member.
        if !configuration.hasLog, let mistake = configuration.mistakes.first { throw AgentError(mistake) }
        // This checks the key of the oldest entries. Opening the log checks the key of the newest.
        try KeyRing(configuration).checkLog(.firstTransactions)
        try checkPorts()
        try checkAttachedServer()
    }

    private func checkPorts() throws {
        if configuration.api.enabled, let bind = PeerAddress(configuration.api.bindAddress),
            case .taken(let reason) = FreePortProbe.tryBinding(host: bind.host, port: bind.port)
        {
            throw AgentError(
                "the HTTP API can't listen on \(bind): \(reason); stop what uses it, or set api.bind_address")
        }
        if configuration.proxy.enabled, let bind = PeerAddress(configuration.proxy.bindAddress),
            case .taken(let reason) = FreePortProbe.tryBinding(host: bind.host, port: bind.port)
        {
            throw AgentError(
                "the proxy can't listen on \(bind): \(reason); stop what uses it, or set proxy.bind_address, or "
                    + "proxy.enabled = false")
        }
        let database = configuration.database
        let paths = MariaDBPaths(dataDirectory: configuration.node.dataDirectory)
        guard database.managed, configuration.node.role.hasDatabase,
            !MariaDBProcess.isRunning(pidFile: paths.pidFile, marker: paths.marker)
        else { return }
        for address in configuration.databaseAddresses {
            guard case .taken(let reason) = FreePortProbe.tryBinding(host: address.host, port: address.port) else {
                continue
            }
            throw AgentError(
                "MariaDB can't listen on \(address): \(reason); stop what uses it, or correct database.host and database.port"
            )
        }
    }

    /// Checks the settings of an unmanaged server. A stopped server is checked after `database.start_command`.
    private func checkAttachedServer() throws {
        guard configuration.hasUnmanagedServer else { return }
        let administration = try configuration.attachedAdministration()
        switch UnmanagedMariaDBCheck.run(as: administration) {
        case .notRunning: return
        case .refused(let reason): throw AgentError("the server at \(administration.address): \(reason)")
        case .answered(let found):
            if let complaint = UnmanagedMariaDBCheck.complaint(found, at: "\(administration.address)") {
                throw AgentError(complaint)
            }
        }
    }
}

extension Configuration {
    /// Throws if the data directory belongs to another node or cluster.
    package func check(_ identity: MemberIdentity) throws(AgentError) {
        if identity.nodeID != node.id {
            throw AgentError(
                "\(node.dataDirectory) belongs to the node \(identity.nodeID), but node.id is "
                    + "\(node.id); correct node.id, or give this node a data_dir of its own")
        }
        if let name = cluster.name, name != identity.clusterName {
            throw AgentError(
                "\(node.dataDirectory) belongs to the cluster \(identity.clusterName), but cluster.name is "
                    + "\(name); correct cluster.name, or give this node a data_dir of its own")
        }
    }
}
