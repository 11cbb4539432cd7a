import ClusterCore
import MariaDBClient

/// Describes a server without Galera as a cluster of one node, so that it can be a site of a bridge. (Decision 67)
public enum OrdinaryServerProbe {
    /// The row that `wolfscale bridge prepare` stores on an ordinary server. It is never logged.
    public struct SiteRecord: Sendable, Hashable {
        /// Takes the place of a cluster's UUID.
        public var id: String
        /// The GTID domain for which the id was made. A clone of another site gets a new id with its new domain.
        public var domain: UInt32

        public static let table: SQL = "mysql.wolfscale_site"

        /// Nil if the server has not been prepared.
        public static func read(_ session: SQLSession) throws(SQLError) -> SiteRecord? {
            guard let row = try session.rowsIfTableExists("SELECT site, domain FROM \(table)")?.first,
                let id = row[0], let domain = row[1].flatMap({ UInt32($0) })
            else { return nil }
            return SiteRecord(id: id, domain: domain)
        }
    }

    /// An SQL expression that is true on a server without Galera.
    public static let isOrdinary: SQL = "IFNULL(@@GLOBAL.wsrep_provider, '') IN ('', 'none')"
    /// An SQL expression for the time at which the server started. Both of its parts are as of the statement's start.
    public static let startTime: SQL = """
        (SELECT UNIX_TIMESTAMP() - CAST(VARIABLE_VALUE AS SIGNED) FROM information_schema.GLOBAL_STATUS \
        WHERE VARIABLE_NAME = 'UPTIME')
        """

    /// Replaces all that only Galera reports.
    static func complete(_ seen: inout GaleraObservation, _ session: SQLSession) throws(SQLError) {
        let run: String = try session.query("SELECT CONCAT(@@hostname, ':', @@port, '@', \(startTime))").scalar ?? ""
        seen.describeOrdinaryServer(siteID: try SiteRecord.read(session)?.id, run: run)
    }
}

extension GaleraObservation {
    public var isOrdinaryServer: Bool { stateID.hasPrefix(GaleraClusterIdentity.ordinaryServerPrefix) }
    /// Whether this is an ordinary server on which `wolfscale bridge prepare` has not run.
    public var isUnpreparedServer: Bool { stateID == GaleraClusterIdentity.ordinaryServerPrefix }

    /// Derives the state of a cluster of one node from the server's own GTID domain and binlog.
    ///
    /// - Parameter run: Differs for each start of the server.
    package mutating func describeOrdinaryServer(siteID: String?, run: String) {
        (isPrimaryComponent, clusterStatus, isConnected) = (true, "Primary", true)
        (localState, localStateComment, isReady) = (4, "Standalone", true)
        (isDesynced, rejectsQueries, donorRejectsQueries) = (false, "NONE", false)
        (stateID, nodeID, domain) = (GaleraClusterIdentity.ordinaryServerPrefix + (siteID ?? ""), run, localDomain)
        (confID, clusterSize, view, startPosition) = (1, 1, nil, nil)
        members = [GaleraMember(id: run, name: nodeName, address: "AUTO")]
        (writeSetBytesMax, writeSetRowsMax) = (0, 0)
        filters.removeAll { $0.name == "wsrep_gtid_mode" }
        counter = GTID(domain: domain, server: serverID, sequence: binlogState.position[domain]?.sequence ?? 0)
        native.loggedServerID = serverID
        // No bridge uses domain 0, and an administrator may delete it from the binlog state.
        lastCommitted = binlogState.position.gtids.filter { $0.domain != 0 }.map(\.sequence).reduce(0, &+)
    }
}

extension GaleraClusterIdentity {
    /// Begins the ``stateID`` of a site that is one ordinary server.
    static let ordinaryServerPrefix: String = "server-"

    public var isOrdinaryServer: Bool { stateID.hasPrefix(Self.ordinaryServerPrefix) }
}

extension SQLSession {
    public var isOrdinaryServer: Bool {
        get throws(SQLError) { try query("SELECT \(OrdinaryServerProbe.isOrdinary)").scalar == "1" }
    }
}
