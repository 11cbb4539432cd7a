import ClusterCore
import Logging
import MariaDBClient
import MariaDBWire

/// The account with which the agent logs in to Galera nodes.
package struct SQLLogin: Sendable {
    package var user: String
    package var password: String?

    package init(user: String, password: String? = nil) {
        self.user = user
        self.password = password
    }

    package func configuration(host: String, port: Int, initStatements: [String]) -> SQLConfiguration {
        SQLConfiguration(
            address: .tcp(host: host, port: port), user: user, password: password, connectTimeout: .seconds(1),
            initStatements: initStatements)
    }

    /// How to read a node's binlog as the replica `serverID`, from the transaction after `start`.
    func binlogSource(
        host: String, port: Int, serverID: UInt32, start: GTIDPosition, fragmentBytesMax: Int, logger: Logger
    ) -> BinlogSource.Configuration {
        BinlogSource.Configuration(
            address: .tcp(host: host, port: port), credentials: Credentials(user: user, password: password ?? ""),
            serverID: serverID, start: start, semiSync: false, fragmentBytesMax: fragmentBytesMax,
            heartbeat: .milliseconds(500),
            // A firewall may have dropped the connection. Finding the start in a large file takes a while.
            silenceMax: .seconds(60), connectTimeout: .seconds(3), logger: logger)
    }
}
