import Foundation
import MariaDBClient
import Synchronization
import Tables

/// Writes another site's data into a Galera cluster, through one of its nodes; the others get it from that one.
///
/// Rows are written by several sessions at once. Everything else is done in order, after the rows before it.
final class SiteCopyWriter: @unchecked Sendable {
    private let nodes: [SQLConfiguration]
    private let administrator: SQLSession
    private let ownUser: String
    private let packetBytes: String
    private let rows: RowWriters
    /// What ``close()`` interrupts, and what was left out.
    private let state = Mutex((sessions: [SQLSession](), notes: [String]()))

    /// - Parameters:
    ///   - node: Where the rows are written, as the agent's account.
    ///   - nodes: All of the cluster, for tables that Galera does not replicate.
    init(to node: SQLConfiguration, of nodes: [SQLConfiguration]) throws {
        self.nodes = nodes
        ownUser = node.user
        administrator = try SQLSession(node)
        try administrator.query("SET SESSION foreign_key_checks = 0, lock_wait_timeout = 60")
        // The other site may have larger rows. Sessions that begin now take this on.
        packetBytes = try administrator.query("SELECT @@global.max_allowed_packet").scalar ?? "16777216"
        try administrator.query("SET GLOBAL max_allowed_packet = 1073741824")
        rows = try RowWriters(node)
        state.withLock { $0.sessions = [administrator] }
    }

    /// What was left out.
    var leftOut: [String] { state.withLock { $0.notes } }

    /// Removes the cluster's own databases.
    func clear() throws {
        for name in try administrator.applicationDatabases() {
            try administrator.query("DROP DATABASE IF EXISTS \(SQLSession.quoted(name))")
        }
    }

    /// Waits while the cluster is slower than the line.
    func write(_ frame: SiteCopyFrame) throws {
        switch frame {
        case .rows(let statement): try rows.write(statement)
        case .localRows(let statement):
            try rows.finish()
            try writeEverywhere(statement)
        case .objects(let objects):
            try rows.finish()
            try create(objects)
        case .end(let notes):
            try rows.finish()
            try administrator.query("SET GLOBAL max_allowed_packet = \(packetBytes)")
            state.withLock { $0.notes += notes }
        case .beginning, .failed: break
        }
    }

    /// From any thread.
    func close() {
        rows.close()
        for session in state.withLock({ $0.sessions }) { session.interrupt() }
    }

    // MARK: Definitions

    private func create(_ objects: [DatabaseObject]) throws {
        var missing: [String] = []
        let writer = ObjectWriter(cluster: administrator) { name, error in missing.append("\(name): \(error.message)") }
        try writer.create(objects.filter { $0.user != ownUser })
        // Without a table, its rows would be missing.
        if let first = missing.first(where: { $0.hasPrefix("table ") || $0.hasPrefix("database ") }) {
            throw CopyError("this cluster does not accept \(first)")
        }
        state.withLock { $0.notes += missing }
    }

    private var local: [SQLSession] = []

    /// Each node gets the rows by itself.
    private func writeEverywhere(_ statement: [UInt8]) throws {
        if local.isEmpty {
            local = try nodes.map { node throws(SQLError) in
                try SQLSession(RowWriters.forRows(node, ["SET SESSION wsrep_on = OFF, sql_log_bin = 0"]))
            }
            state.withLock { $0.sessions += local }
        }
        for session in local { try RowWriters.run(statement, session) }
    }
}
