import APIModel
import ClusterCore
import DataTransfer
import Foundation
import NIOCore
import Proxy
import ReplicatedLog

/// What a node asks of a member over a request connection. JSON on the wire.
package enum PeerRequest: Codable, Sendable {
    /// Let me into the cluster, or give me again what I was given.
    case join(Applicant)
    /// My addresses have changed.
    case readdress(Member)
    /// Give me a certificate: from a node that has none yet, to the one that gave it a token.
    case enrol(Enrolment)
    /// Sign my next certificate.
    /// - Parameters:
    ///   - request: A signing request, PEM.
    ///   - isWanted: An administrator asked for it.
    case renew(id: String, request: String, isWanted: Bool)

    /// May my database be replaced by a copy now? - Parameter isWanted: an administrator asked for it.
    case rebuild(id: String, isWanted: Bool)
    /// Where does a log that begins now begin?
    case baseline(id: String)
    /// Which checksums has your database computed? - Parameter through: Answer when it has applied this entry.
    case checks(id: String, run: String, through: LSN)
    /// Which accounts of this name does your database know?
    case accounts(id: String, user: String)
    /// Where does your proxy's session run its statement? It is to be killed.
    case session(id: String, SessionQuestion)
    /// Of a bridge: for the comparison of the sites' rows.
    case site(id: String, SiteRequest)

    /// You have more of the log than I: go on without those that are lost.
    case recover(id: String, RecoveryRequest)
    /// Write my orphans to your database.
    case orphans(id: String, OrphanTransfer)

    package struct Enrolment: Codable, Sendable {
        /// The token's.
        package var secret: [UInt8]
        /// A signing request, PEM.
        package var request: String

        package init(secret: [UInt8], request: String) {
            self.secret = secret
            self.request = request
        }
    }

    package struct Applicant: Codable, Sendable {
        package var id: String
        /// What it wants to be in the end; a voter begins as a learner.
        package var role: Role
        package var site: String
        package var address: String
        package var api: String
        /// The configured `cluster.name`; empty accepts any.
        package var clusterName: String
        /// The Galera cluster beside it, for a member of a bridge.
        package var galera: GaleraIdentity?
        /// The empty log that it comes with; nil from an earlier release.
        package var log: LogID?

        package init(
            id: String, role: Role, site: String, address: String, api: String, clusterName: String,
            galera: GaleraIdentity? = nil, log: LogID? = nil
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
    case welcome(Welcomed)
    case done
    /// This node does not lead; that one does.
    case askLeader(address: String)
    /// Nobody leads now, or the answer can't be known yet: ask again.
    case tryLater(reason: String)
    case refused(reason: String)
    case certificate(Issued)
    case baseline(Baseline, asOf: Term)
    case checks([TableCheck])
    case accounts([AccountRow])
    case session(SessionLocation?)
    case recovery(RecoveryPlan)
    case orphans(OrphanTransfer.Answer)

    package struct Issued: Codable, Sendable {
        /// PEM, both.
        package var certificate: String
        package var ca: String

        package init(certificate: String, ca: String) {
            self.certificate = certificate
            self.ca = ca
        }
    }

    package struct Welcomed: Codable, Sendable {
        package var clusterName: String
        package var clusterID: String
        package var clusterSecret: [UInt8]
        package var number: NodeNumber
        package var membership: Membership
        /// Where that membership stands in the log; nil from an earlier release.
        package var position: LogPosition?
        /// Who was removed, and when: older certificates of theirs are worth nothing.
        package var removed: [String: Date]?
        /// Whether a copy of the data takes less time than the log.
        package var isCopyQuicker: Bool?
    }
}

extension ByteBuffer {
    package init(json value: some Encodable) throws { self.init(bytes: try JSONEncoder().encode(value)) }
    package func decodeJSON<T: Decodable>(_ type: T.Type) throws -> T {
        try JSONDecoder().decode(type, from: Data(readableBytesView))
    }
}

/// What the primary site asks of the other one while it compares their rows and definitions.
package enum SiteRequest: Codable, Sendable {
    /// Apply nothing more.
    case hold
    /// Apply the log through this entry, whose transaction is `gtid`. Hold the rows as of then, and go on applying.
    case look(through: LSN, gtid: String)
    case sum(ComparedTable, ComparedTable.Range)
    case rows(ComparedTable, ComparedTable.Range)
    case close
    /// A checksum for each bucket of these definitions.
    case definitionSums(DefinitionScope)
    /// The definitions in some buckets.
    case definitions(DefinitionScope, buckets: [Int])
    /// The user name of the site's agent.
    case agentUser
    /// The accounts that a reload of the site has kept.
    case keptAccounts
}
