import APIModel
import ClusterCore
import MariaDBClient
import Platform
import Probes
import WANLink

/// Replaces a standby site's bridge channel with a native one, which continues at the same transaction. Blocks.
struct NativeHandover {
    private let source: SiteAdoptionRequest.Source
    private let node: GaleraNodeSessions.ConnectedNode
    /// The GTID domain of the primary site.
    private let domain: UInt32

    /// At ten polls a second, the channel has 15 s to connect.
    private static let pollsMax: Int = 150

    /// Throws unless native replication from `source` can start. Changes nothing.
    init(to source: SiteAdoptionRequest.Source, in survey: GaleraSurvey) throws {
        guard let holder = survey.nodes.first(where: { $0.seen.channel != nil }) else {
            throw AgentError(
                "no node of this site has the bridge's channel, so its position is unknown. Run `wolfscale repair` first"
            )
        }
        self.source = source
        node = survey[holder]
        let place: String = "\(source.host):\(source.port)"
        let seen: SourceState = try Self.read(source)
        domain = seen.domain
        guard holder.seen.slavePosition[domain] != nil, domain != holder.seen.domain, seen.isWritable else {
            throw AgentError("\(place) is not a writable node of the primary site; name one in --native")
        }
        guard survey.nodes.topology.serverIDs.isDisjoint(with: seen.serverIDs) else {
            throw AgentError(
                "native replication would skip the writes of \(place), because this site uses the same server_id. Give "
                    + "this site's nodes another one, and bootstrap its cluster again")
        }
    }

    var summary: String { "start native replication from \(source.host):\(source.port) to \(node.name)" }

    private struct SourceState {
        var domain: UInt32
        var serverIDs: Set<UInt32>
        var position: GTIDPosition
        var isWritable: Bool
    }

    private static func read(_ source: SiteAdoptionRequest.Source) throws -> SourceState {
        do throws(SQLError) {
            let session: SQLSession = try SQLSession(
                SQLConfiguration(
                    address: .tcp(host: source.host, port: source.port), user: source.user, password: source.password,
                    tls: source.tls == true ? SQLConfiguration.TLS(authorities: nil, verifiesServer: false) : nil,
                    connectTimeout: .seconds(5)))
            defer { session.close() }
            let row: [String] = try session.query(
                """
                SELECT IF(\(OrdinaryServerProbe.isOrdinary), @@GLOBAL.gtid_domain_id, @@wsrep_gtid_domain_id), \
                @@GLOBAL.server_id, @@gtid_binlog_pos, \(SQLSession.isReadOnly)
                """
            ).rows[0].map { $0 ?? "" }
            let domain: UInt32 = UInt32(row[0]) ?? 0
            let position: GTIDPosition = GTIDPosition(row[2]) ?? GTIDPosition()
            return SourceState(
                domain: domain, serverIDs: Set([UInt32(row[1]), position[domain]?.server].compactMap(\.self)),
                position: position, isWritable: row[3] == "0")
        } catch {
            throw AgentError(
                "cannot log in at \(source.host):\(source.port) as \(source.user): \(error.message). That account needs "
                    + "REPLICATION SLAVE, and must admit this site's nodes and its agent's host")
        }
    }

    /// The bridge's channel must have been removed. Returns when the native one is connected.
    func start() throws {
        let session: SQLSession = node.session
        let applied: GTIDPosition = GTIDPosition(try session.query("SELECT @@gtid_slave_pos").scalar ?? "") ?? .init()
        // The source must know the position in every domain, although the channel takes only one.
        let start: GTIDPosition = GTIDPosition(
            try Self.read(source).position.excluding(domain).gtids + applied.restricted(to: [domain]).gtids)
        let tls: SQL =
            source.tls == true ? "MASTER_SSL=1, MASTER_SSL_VERIFY_SERVER_CERT=0" : ReplicaStatusRow.withoutTLS
        do {
            try session.query("SET GLOBAL gtid_slave_pos = \(value: start)")
            try session.queryChannels(
                """
                CHANGE MASTER TO MASTER_HOST=\(literal: source.host), MASTER_PORT=\(source.port), \
                MASTER_USER=\(literal: source.user), MASTER_PASSWORD=\(literal: source.password), \
                MASTER_USE_GTID=slave_pos, DO_DOMAIN_IDS=(\(domain)), \(tls)
                """)
            try session.query("START SLAVE")
            try awaitConnection(session)
        } catch {
            throw AgentError(
                "Native replication does not run on \(node.name) (\(error)). Its gtid_slave_pos must be '\(start)'. "
                    + "SHOW SLAVE STATUS there has the details.")
        }
    }

    private func awaitConnection(_ session: SQLSession) throws {
        for _ in 1...Self.pollsMax {
            let row: [String: String] = try session.queryChannels("SHOW SLAVE STATUS").dictionaries.first ?? [:]
            let status: ReplicaStatusRow = ReplicaStatusRow(row)
            if let failure = status.sqlFailure ?? status.ioFailure { throw AgentError(failure.description) }
            // The source names its binlog once it has accepted the account and the position.
            if status.isRunning, row["Master_Log_File"]?.isEmpty == false { return }
            try session.query("DO SLEEP(0.1)")
        }
        throw AgentError("the channel has not connected")
    }
}
