import Foundation
import MariaDBClient
import Probes

extension ImportSource {
    /// The addresses of a Galera cluster's nodes; nil for a single server.
    static func galeraNodes(_ session: SQLSession) throws(SQLError) -> [String]? {
        let size = Int(try session.query("SHOW STATUS LIKE 'wsrep_cluster_size'").rows.first?[1] ?? "") ?? 0
        guard size > 1 else { return nil }
        let nodes = try session.query("SHOW STATUS LIKE 'wsrep_incoming_addresses'").rows.first?[1] ?? ""
        return nodes.split(separator: ",").map(String.init)
    }

    /// Opens a session on the source server, or on every node of its Galera cluster.
    static func sessions(_ login: SQLConfiguration) throws -> [SQLSession] {
        let session = try SQLSession(login)
        guard let nodes = try galeraNodes(session) else { return [session] }
        let addresses = nodes.compactMap(address)
        guard addresses.count == nodes.count else { return try group(of: session, login, count: nodes.count) }
        session.close()
        return try addresses.map { host, port in
            var other = login
            other.address = .tcp(host: host, port: port)
            do { return try SQLSession(other) } catch {
                throw ImportError(
                    "the Galera node \(host):\(port) cannot be reached from the leader, so it could not be closed: "
                        + "\(error)")
            }
        }
    }

    /// Parses an address such as `10.0.0.1:3306`; nil for `AUTO`, which a node without a configured address reports.
    private static func address(_ node: String) -> (host: String, port: Int)? {
        guard let colon = node.lastIndex(of: ":"), let port = Int(node[node.index(after: colon)...]), port > 0 else {
            return nil
        }
        return (node[..<colon].filter { !"[]".contains($0) }, port)
    }

    /// Finds the Galera nodes through the hosts in `wsrep_cluster_address`, assuming that all use the same SQL port.
    private static func group(
        of first: SQLSession, _ login: SQLConfiguration, count: Int
    ) throws -> [SQLSession] {
        guard case .tcp(_, let port) = login.address else { return [first] }
        let cluster = try wsrep("cluster_state_uuid", first)
        var found = [try wsrep("gcomm_uuid", first): first]
        var failures: [String] = []
        for host in groupHosts(try first.query("SELECT @@wsrep_cluster_address").scalar ?? "")
        where found.count < count {
            var other = login
            other.address = .tcp(host: host, port: port)
            do throws(SQLError) {
                let session = try SQLSession(other)
                let (id, its) = (try wsrep("gcomm_uuid", session), try wsrep("cluster_state_uuid", session))
                if found[id] == nil, its == cluster {
                    found[id] = session
                } else {
                    session.close()
                }
            } catch { failures.append(" \(host): \(error).") }
        }
        guard found.count == count else {
            for session in found.values { session.close() }
            throw ImportError(
                "the source is a Galera cluster of \(count) nodes, and only \(found.count) can be found, so it could not be "
                    + "closed.\(failures.joined()) Set wsrep_node_incoming_address = HOST:PORT on every node, and "
                    + "restart them one by one")
        }
        return Array(found.values)
    }

    private static func wsrep(_ name: String, _ session: SQLSession) throws(SQLError) -> String {
        try session.query("SHOW STATUS LIKE 'wsrep_\(name)'").rows.first?[1] ?? ""
    }

    /// Extracts the hosts from an address such as `gcomm://10.0.0.1,10.0.0.2:4567?pc.wait_prim=no`.
    static func groupHosts(_ address: String) -> [String] {
        guard let start = address.range(of: "://")?.upperBound else { return [] }
        return address[start...].prefix { $0 != "?" }.split(separator: ",").map { part in
            let text = part.trimmingCharacters(in: .whitespaces)
            if text.hasPrefix("[") { return String(text.dropFirst().prefix { $0 != "]" }) }
            return String(text.prefix { $0 != ":" })
        }
    }

    static func setReadOnly(_ isReadOnly: Bool, _ login: SQLConfiguration) throws {
        let sessions = try sessions(login)
        defer { for session in sessions { session.close() } }
        for session in sessions {
            try session.query("SET SESSION lock_wait_timeout = 3")
            do throws(SQLError) { try session.query("SET GLOBAL read_only = \(isReadOnly ? 1 : 0)") } catch {
                guard error.errno == 1205 else { throw error }
                throw ImportError("a long statement is in the way. Look at SHOW PROCESSLIST there, and try again")
            }
        }
        guard sessions.count > 1 else { return }
        // Wait until each node has applied the last commits of the others.
        for session in sessions {
            try session.query("SET SESSION wsrep_sync_wait = 15")
            try session.query("SELECT 1")
        }
    }

    /// Connected clients whose accounts a read-only server does not stop: `app (connections: 2)`; empty if there are none.
    static func writersDespiteReadOnly(_ session: SQLSession) throws(SQLError) -> String {
        // Since MariaDB 10.11, SUPER alone does not bypass `read_only`.
        let isSuperEnough = (ServerVersion(session.serverVersion)?.series ?? .init(10, 4)) < .init(10, 11)
        return try session.query(
            """
            SELECT USER, COUNT(*) FROM information_schema.PROCESSLIST \
            WHERE ID <> CONNECTION_ID() AND COMMAND NOT LIKE 'Binlog Dump%' AND QUOTE(USER) IN \
            (SELECT SUBSTRING_INDEX(GRANTEE, '@', 1) FROM information_schema.USER_PRIVILEGES \
            WHERE PRIVILEGE_TYPE IN ('READ_ONLY ADMIN'\(isSuperEnough ? ", 'SUPER'" : ""))) GROUP BY 1 ORDER BY 1
            """
        ).rows.map { "\($0[0] ?? "") (connections: \($0[1] ?? ""))" }.joined(separator: ", ")
    }

    static func runsEvents(_ session: SQLSession) throws(SQLError) -> Bool {
        try session.query("SELECT @@global.event_scheduler").scalar == "ON"
    }

    static func setEvents(_ isOn: Bool, _ login: SQLConfiguration) throws {
        for session in try sessions(login) {
            defer { session.close() }
            try session.query("SET GLOBAL event_scheduler = \(isOn ? "ON" : "OFF")")
        }
    }

    /// Makes the source writable again, and restarts its event scheduler if the cutover stopped it.
    static func reopen(_ record: ImportRecord, _ login: SQLConfiguration) throws {
        try setReadOnly(false, login)
        if record.hasStoppedEvents == true { try setEvents(true, login) }
    }
}
