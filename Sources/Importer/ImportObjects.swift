import DataTransfer
import Foundation
import MariaDBClient

/// Copies what has no rows: accounts, triggers, routines, views and events.
///
/// What the cluster does not accept is noted. It is no reason to begin again.
struct ImportObjects {
    let source: SQLSession
    /// An administrator's, at the leader.
    let cluster: SQLSession
    let scope: ImportScope
    let progress: ImportProgress

    private var reader: ObjectReader { ObjectReader(source: source, includes: scope.includes, note: note) }

    func copyAll() throws(SQLError) {
        var items: [DatabaseObject] = []
        if scope.databases == nil {
            items = try reader.accounts { statement, name throws(SQLError) in
                if try isOther(statement, name) {
                    progress.note("\(name) exists in the cluster already, and keeps its password there")
                }
            }
        }
        items += try reader.programs()
        try ObjectWriter(cluster: cluster, note: note).create(items)
    }

    /// From now on they run in the cluster.
    func copyEvents() throws(SQLError) {
        try ObjectWriter(cluster: cluster, note: note).create(try reader.events())
    }

    private func note(_ name: String, _ error: SQLError) {
        progress.note("not taken over: \(name): \(error.message)")
    }

    private func isOther(_ statement: String, _ name: String) throws(SQLError) -> Bool {
        do throws(SQLError) {
            return try cluster.query("SHOW CREATE USER \(name)").scalar != statement
        } catch {
            // There is none.
            guard error.kind == .server else { throw error }
            return false
        }
    }
}
