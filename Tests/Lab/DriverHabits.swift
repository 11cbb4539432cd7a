import CMariaDB
import Foundation
import LabSupport
import MariaDBClient

/// What pools and frameworks do to a proxy. Needs sysbench's table.
struct DriverHabits {
    let cluster: LabCluster

    /// Medians of a checkout from a pool that resets its connections, with one read.
    func resetMicroseconds() throws -> [String: Double] {
        let follower = try cluster.followers()[0]
        return try ["direct": follower.databasePort, "follower_proxy": follower.proxyPort].mapValues { port in
            let client = mysql_init(nil)
            defer { mysql_close(client) }
            func require(_ worked: Bool) throws {
                guard worked else { throw LabError(String(cString: mysql_error(client))) }
            }
            try require(
                mysql_real_connect(
                    client, "127.0.0.1", LabNode.user, LabNode.password, LabNode.schema, UInt32(port), nil, 0) != nil)
            return try (1...2_000).map { id in
                let begin = ContinuousClock.now
                try require(mysql_reset_connection(client) == 0)
                try require(mysql_query(client, "SELECT c FROM sbtest1 WHERE id = \(id)") == 0)
                mysql_free_result(mysql_store_result(client))
                return (ContinuousClock.now - begin) / .microseconds(1)
            }.percentile(0.5).rounded(0)
        }
    }

    /// Each host's proxy has a client with `autocommit = 0` and `READ COMMITTED`.
    ///
    /// - Returns: how much of their reads each database has answered, in percent.
    func sharesOfReads() throws -> [String: Double] {
        func selects() throws -> [Double] {
            try cluster.nodes.map { node in
                let session = try node.administrator()
                defer { session.close() }
                return Double(try session.query("SHOW GLOBAL STATUS LIKE 'Com_select'").rows[0][1] ?? "") ?? 0
            }
        }
        let before = try selects()
        for node in cluster.nodes {
            let session = try node.proxyClient()
            defer { session.close() }
            try session.query("SET autocommit = 0")
            try session.query("SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED")
            for id in 1...3_000 {
                try session.query("SELECT c FROM sbtest1 WHERE id = \(id)")
                if id % 10 == 0 { try session.query("COMMIT") }
            }
        }
        let counts = zip(try selects(), before).map(-)
        let total = counts.reduce(0, +)
        return Dictionary(
            uniqueKeysWithValues: zip(cluster.nodes.map(\.id), counts.map { ($0 * 100 / total).rounded(0) }))
    }
}
