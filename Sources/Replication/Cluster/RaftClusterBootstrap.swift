import ClusterCore
import Config
import Foundation
import Logging
import Platform
import ReplicatedLog

/// Makes the log of a new cluster whose only member is this node.
package struct RaftClusterBootstrap {
    package let configuration: Configuration
    /// The port on which other members reach this node.
    package let port: Int
    package var galera: GaleraClusterIdentity?
    package let logger: Logger

    package init(configuration: Configuration, port: Int, galera: GaleraClusterIdentity? = nil, logger: Logger) {
        self.configuration = configuration
        self.port = port
        self.galera = galera
        self.logger = logger
    }

    /// The existing data with which a cluster starts. Other members receive it as a copy.
    package struct InitialData {
        /// The baseline after which the log starts.
        package var position = RaftLogPosition(lsn: LSN(1), term: Term(1))
        package var state: GTIDState

        package init(position: RaftLogPosition = RaftLogPosition(lsn: LSN(1), term: Term(1)), state: GTIDState) {
            self.position = position
            self.state = state
        }
    }

    /// - Parameter data: Nil when the database is empty.
    package func make(in directory: String, log: LogIncarnationID, holding data: InitialData?) throws -> MemberIdentity
    {
        guard configuration.node.role == .voter || galera != nil else {
            throw AgentError(
                """
                the first node of a cluster must be a voter, not a \(configuration.node.role.rawValue). Set node.role \
                = \"voter\", or bootstrap on another host and let this one join
                """)
        }
        let identity = MemberIdentity(
            clusterName: configuration.cluster.name ?? "wolfscale", clusterID: UUID().uuidString.lowercased(),
            nodeID: configuration.node.id, number: NodeNumber(1),
            clusterSecret: (0..<32).map { _ in UInt8.random(in: 0...255) })
        let member = Member(
            id: identity.nodeID, number: identity.number, role: .voter, site: configuration.node.site,
            address: configuration.advertisedAddress(port: port), api: configuration.advertisedAPI, galera: galera,
            log: log)
        let membership = Membership([member])
        if let data {
            let baseline = RaftSnapshotMetadata(
                position: data.position,
                membership: MembershipRecord(position: data.position, membership: membership), state: data.state)
            try OpenedRaftLog.begin(in: directory, log: log, identity: identity, at: baseline)
        } else {
            try OpenedRaftLog.bootstrap(
                in: directory, log: log, identity: identity, membership: membership,
                options: try configuration.logOptions(),
                logger: logger)
        }
        logger.notice(
            "made a new cluster", metadata: ["name": "\(identity.clusterName)", "id": "\(identity.clusterID)"])
        return identity
    }
}
