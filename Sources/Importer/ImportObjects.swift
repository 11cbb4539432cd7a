import DataTransfer
import Foundation
import MariaDBClient

/// Imports accounts, triggers, routines, views and events. An object that the cluster rejects is reported, and does not
/// fail the import.
struct ImportObjects {
    let source: SQLSession
    /// A session with administrative privileges on the leader.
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

    /// Creates the source's scheduled events, which then start to run in the cluster.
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
            // A server error means that the cluster has no such account.
            guard error.kind == .server else { throw error }
            return false
        }
    }
}
