import MariaDBClient
import ReplicatedLog

/// One row of `mysql.global_priv`. A member whose own database cannot be asked gets them from the leader.
package struct AccountRow: Codable, Sendable {
    package var host: String
    package var user: String
    package var privileges: String

    /// Those of this name, and of the anonymous user.
    package static func read(named user: String, _ runner: SQLRunner) async throws(SQLError) -> [AccountRow] {
        // The table's utf8mb3 has no other characters, and the server does not compare them: only an anonymous account can fit.
        let name = user.unicodeScalars.allSatisfy { $0.value <= 0xFFFF } ? user : ""
        let rows = try await runner.run { session throws(SQLError) in
            try session.execute(
                "SELECT Host, User, Priv FROM mysql.global_priv WHERE User = ? OR User = ''", [.string(name)]
            ).rows
        }
        return rows.compactMap { row in
            guard row.count == 3, let host = row[0], let name = row[1], let text = row[2] else { return nil }
            return AccountRow(host: host, user: name, privileges: text)
        }
    }
}
