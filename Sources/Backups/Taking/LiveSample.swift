import ClusterCore
import Foundation
import MariaDBClient
import NodeRuntime
import Tables

/// Some tables of this host's database as of one transaction, to compare a restored backup with.
struct LiveSample {
    let gtid: GTID
    let tables: [ComparedTable]
    /// Of each table, the number of its rows and their checksum.
    private let sums: [[String?]]

    private static let count = 5

    /// - Returns: nil where the agent does not run the database, or it has written nothing yet.
    static func take(_ configuration: Configuration) async throws -> LiveSample? {
        let paths = ServerPaths(dataDirectory: configuration.node.dataDirectory)
        guard configuration.database.managed, FileManager.default.fileExists(atPath: paths.socket) else { return nil }
        let snapshot = try await RowSnapshot(try RestoredServer(paths: paths).login())
        defer { snapshot.close() }
        guard let gtid = snapshot.position[0] else { return nil }
        return try await snapshot.read { session throws(SQLError) in
            let tables = Array(try ComparedTable.find(needsKey: false, session).tables.shuffled().prefix(count))
            return LiveSample(gtid: gtid, tables: tables, sums: try Self.sums(of: tables, session))
        }
    }

    private static func sums(of tables: [ComparedTable], _ session: SQLSession) throws(SQLError) -> [[String?]] {
        try tables.map { table throws(SQLError) in try session.query(table.wholeChecksum).rows.first ?? [] }
    }

    /// - Returns: the first table that has other rows at the restored server.
    func difference(_ restored: SQLSession) throws(SQLError) -> String? {
        // As for the snapshot.
        try restored.query("SET SESSION time_zone = '+00:00', sql_mode = ''")
        let found = try Self.sums(of: tables, restored)
        return zip(tables, zip(sums, found)).first { $0.1.0 != $0.1.1 }?.0.description
    }
}
