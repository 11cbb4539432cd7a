import APIModel
import ClusterCore
import DataTransfer
import Foundation
import MariaDBClient
import NIOCore
import Platform
import Probes
import ReplicatedLog

/// A request from one node to another. JSON on the wire.
package enum PeerRequest: Codable, Sendable {
    /// Asks to join the cluster. Repeating the request returns the same answer.
    case join(JoinRequest)
    /// Updates the sender's addresses or Galera identity in the membership.
    case readdress(Member)
    /// Asks whether the receiver is a member of a cluster. A node without a log answers with its report.
    case formation(id: String)
    /// Announces the sender's address, and asks for the addresses of other members.
    case locate(id: String, address: String)
    /// Exchanges a join token for a node's first certificate, at the member that issued the token.
    case enrol(Enrolment)
    /// Asks for a renewed certificate.
    /// - Parameter request: A certificate signing request in PEM.
    /// - Parameter isWanted: An administrator requested the renewal.
    case renew(id: String, request: String, isWanted: Bool)

    /// Asks the leader for permission to rebuild. `isWanted` is set if an administrator requested the rebuild.
    case rebuild(id: String, isWanted: Bool)
    /// Asks the leader for the position at which a new log starts: its commit index, or its oldest entry.
    case baseline(id: String, atOldestEntry: Bool? = nil)
    /// Fetches the checksums of a verification run, once the receiver has applied the log through an LSN.
    case checks(id: String, run: String, through: LSN)
    /// Fetches the database accounts with a user name, for a proxy login.
    case accounts(id: String, user: String)
    /// Locates the proxy session that a `KILL` refers to.
    case session(id: String, KillTargetLookup)
    /// A step in the comparison of two snapshots: of Galera sites, or of a table without a key in a cluster.
    case site(id: String, SiteComparisonRequest)
    /// A step in the adoption or the reload of the sender's Galera site.
    case setup(id: String, SiteSetupRequest)

    /// Forwards a forced recovery to a member whose log is more up to date.
    case recover(id: String, QuorumRecoveryRequest)
    /// Applies the sender's orphan transactions on the leader.
    case orphans(id: String, OrphanApplyRequest)

    package struct Enrolment: Codable, Sendable {
        /// The join token's secret.
        package var secret: [UInt8]
        /// A signing request, PEM.
        package var request: String
        /// Asks for the ``BridgeInvitation`` instead of a certificate. The token stays unused.
        package var isPreview: Bool?

        package init(secret: [UInt8], request: String) {
            self.secret = secret
            self.request = request
        }
    }

    package struct JoinRequest: Codable, Sendable {
        package var id: String
        /// The node's final role. A voter joins as a learner and is promoted later.
        package var role: Role
        package var site: String
        package var address: String
        package var api: String
        /// The configured `cluster.name`; empty accepts any.
        package var clusterName: String
        /// The Galera cluster that the node serves, if it joins a bridge.
        package var galera: GaleraClusterIdentity?
        /// The id of the node's empty log; nil from an earlier release.
        package var log: LogIncarnationID?
        /// A survey of the node's Galera cluster; nil from an earlier release.
        package var summary: SiteSummary?

        package init(
            id: String, role: Role, site: String, address: String, api: String, clusterName: String,
            galera: GaleraClusterIdentity? = nil, log: LogIncarnationID? = nil
        ) {
            self.id = id
            self.role = role
            self.site = site
            self.address = address
            self.api = api
            self.clusterName = clusterName
            self.galera = galera
            self.log = log
        }
    }
}

package enum PeerAnswer: Codable, Sendable {
    case welcome(JoinAcceptance)
    case done
    case askLeader(address: String)
    /// A temporary failure, such as a missing leader. The sender should retry.
    case tryLater(reason: String)
    case refused(reason: String)
    case certificate(IssuedCertificate)
    case baseline(RaftSnapshotMetadata, asOf: Term)
    case checks([ChecksumResult])
    case accounts([GlobalPrivRow])
    case session(SessionBackendThread?)
    case recovery(QuorumRecoveryPlan)
    case orphans(OrphanApplyRequest.Answer)
    case formation(ClusterFormation.Report)
    case addresses([NodeNumber: String])
    case summary(SiteSummary)
    case invitation(BridgeInvitation)

    package struct IssuedCertificate: Codable, Sendable {
        /// The issued certificate. It and the CA's certificate are in PEM.
        package var certificate: String
        package var ca: String

        package init(certificate: String, ca: String) {
            self.certificate = certificate
            self.ca = ca
        }
    }

    package struct JoinAcceptance: Codable, Sendable {
        package var clusterName: String
        package var clusterID: String
        package var clusterSecret: [UInt8]
        package var number: NodeNumber
        package var membership: Membership
        /// The log position of ``membership``; nil from an earlier release.
        package var position: RaftLogPosition?
        /// When each former member was removed. Its older certificates are revoked.
        package var removed: [String: Date]?
        /// Whether copying the database is faster than replaying the log.
        package var isCopyQuicker: Bool?
    }
}

/// The refusals on which the asking agent acts. Released agents identify them by their whole text, so that is a constant
/// of the wire format and must not change.
package enum PeerRefusal: Sendable {
    /// The receiver's release is older than the request.
    case unknownRequest
    /// A new host has taken the place of the sender, the agent of a Galera site.
    case replaced(id: String)

    package var wireText: String {
        switch self {
        case .unknownRequest: "this member's release does not know the request; run the same release on all members"
        case .replaced(let id): "\(id) was replaced by a newer member of that name"
        }
    }
}

extension PeerAnswer {
    package func isRefusal(_ refusal: PeerRefusal) -> Bool {
        if case .refused(refusal.wireText) = self { true } else { false }
    }
}

extension ByteBuffer {
    package init(json value: some Encodable) throws { self.init(bytes: try JSONEncoder().encode(value)) }
    package func decodeJSON<T: Decodable>(_ type: T.Type) throws -> T {
        try JSONDecoder().decode(type, from: Data(readableBytesView))
    }
}

/// A request from a standby site to the primary site. Each is answered with a survey of the primary site.
package enum SiteSetupRequest: Codable, Sendable {
    case survey(withSizes: Bool)
    /// Writes a marker transaction whose GTID sequence number is above this one.
    case mark(above: UInt64)
    /// Removes the native channels whose source is a node of this site.
    case retireChannels(from: SiteTopology)
    /// Compares the sites in the background.
    case verify
    /// Starts comparing the sites at full speed.
    case verifyNow
}

/// A request from the primary site to a standby site while their rows and schemas are compared.
package enum SiteComparisonRequest: Codable, Sendable {
    /// Pauses the standby site's applier.
    case hold
    /// Applies the log through this entry, whose transaction is `gtid`, takes a snapshot, and resumes applying.
    /// `sessions` says how many checksums will be requested at once. An earlier release ignores it.
    case look(through: LSN, gtid: String, sessions: Int? = nil)
    case sum(TableChecksumQueries, TableChecksumQueries.Range)
    case rows(TableChecksumQueries, TableChecksumQueries.Range)
    /// Fetches the checksum of a table without a key. The answer is empty until the scan is complete.
    case wholeSum(TableChecksumQueries)
    /// Lists the site's Galera nodes except the one in use, each with the reason if it cannot be compared.
    case otherNodes
    /// Takes the snapshot, or reads the definitions, at one of ``otherNodes``.
    indirect case atNode(String, SiteComparisonRequest)
    case close
    /// Fetches a checksum for each hash bucket of schema or account definitions.
    case definitionSums(SchemaChecksumScope)
    /// Fetches the schema or account definitions in the given hash buckets.
    case definitions(SchemaChecksumScope, buckets: [Int])
    /// The user name of the site's agent.
    case agentUser
    /// The accounts that a reload of the site has kept.
    case keptAccounts
    case repair(TableRepairStep)
    /// Reports the result of a comparison.
    case verdict(ComparisonVerdict)
    /// Lists the site's usable nodes that could not apply a marker transaction, because its table is missing or damaged.
    case nodesWithoutMarkerTable
}

/// A step in one round of a table's repair at a standby site. The round starts after ``SiteComparisonRequest/hold``.
package enum TableRepairStep: Codable, Sendable {
    /// Applies the log through this entry, whose transaction is `gtid`, and starts a transaction on each node.
    case begin(TableChecksumQueries, through: LSN, gtid: String)
    /// Deletes the range's rows that have other digests. The answer lists the digests of the missing rows.
    case prune(TableChecksumQueries.Range, digests: [String], checksum: [ChecksumResult])
    /// A fragment of the row events that insert missing rows. They are applied with the last fragment.
    case insert(Data, isLast: Bool)
    case commit
    /// Commits unless that removes a row on which all nodes agree, and which the log does not contradict.
    case commitIfExplained
}

/// A request to the leader from a member that has orphan transactions. JSON on the wire.
package enum OrphanApplyRequest: Codable, Sendable {
    /// Apply the transactions that this chunk completes.
    case apply(OrphanBinlogChunk)
    /// Which of these orphans were applied before?
    case findApplied(digests: [String])

    package enum Answer: Codable, Sendable {
        case outcomes([OrphanApplyOutcome])
        case applied(digests: [String])
    }
}

/// A piece of the binlog events of an export. It may end inside an event.
package struct OrphanBinlogChunk: Codable, Sendable {
    /// Identifies the transfer to which this chunk belongs.
    package var job: String
    package var isDryRun: Bool
    /// How many bytes the earlier chunks had.
    package var offset = 0
    package var events = Data()

    package init(job: String, isDryRun: Bool) {
        self.job = job
        self.isDryRun = isDryRun
    }
}

extension PeerAnswer {
    /// Reads the accounts named `user`, with which another member's proxy authenticates a client.
    package static func readAccounts(named user: String, at server: SQLConfiguration) async -> PeerAnswer {
        let runner: SQLRunner = SQLRunner(server, deadline: .seconds(3), name: "accounts")
        defer { runner.close() }
        do { return .accounts(try await GlobalPrivRow.read(named: user, runner)) } catch {
            return .tryLater(reason: "\(error)")
        }
    }
}

/// One row of `mysql.global_priv`. A member whose own database cannot be asked gets them from the leader.
package struct GlobalPrivRow: Codable, Sendable {
    package var host: String
    package var user: String
    package var privileges: String

    /// Reads the accounts with this user name, and the anonymous accounts.
    package static func read(named user: String, _ runner: SQLRunner) async throws(SQLError) -> [GlobalPrivRow] {
        // The table is utf8mb3, so a name with four-byte characters can match only an anonymous account.
        let name = user.unicodeScalars.allSatisfy { $0.value <= 0xFFFF } ? user : ""
        let rows = try await runner.run { session throws(SQLError) in
            try session.execute(
                "SELECT Host, User, Priv FROM mysql.global_priv WHERE User = ? OR LENGTH(User) = 0", [.string(name)]
            ).rows
        }
        return rows.compactMap { row in
            guard row.count == 3, let host = row[0], let name = row[1], let text = row[2] else { return nil }
            return GlobalPrivRow(host: host, user: name, privileges: text)
        }
    }
}
