import ClusterCore
import DataTransfer
import Jobs
import Logging
import MariaDBClient
import Platform
import Replication

/// Reads the tables in the files that the error log calls damaged. Only a read that fails proves damage. (I25)
@NodeLoop
final class DamageCheck: UsesLocalDatabase {
    let database: LocalDatabase
    private let onDamage: @NodeLoop (CorruptTableOrFile) -> Void
    /// The files that are yet to be checked, the oldest hint first.
    private var files: [String] = []
    private lazy var job: Job = jobs.makeJob("checking a table for damage", backoff: .fixed(.seconds(10)))

    private static let filesMax: Int = 1_000
    /// After work that finds no damage, the check pauses so many times as long. Forged hints then cause little load.
    private static let pauseFactor: Int = 10

    init(_ database: LocalDatabase, onDamage: @escaping @NodeLoop (CorruptTableOrFile) -> Void) {
        self.database = database
        self.onDamage = onDamage
    }

    func add(_ file: String) {
        if files.count < Self.filesMax, file.utf8.count < 1_024, !files.contains(file) { files.append(file) }
    }

    /// Forgets the hints about a database that a copy has replaced.
    func reset() {
        job.cancel()
        files = []
    }

    func runIfDue() {
        guard !files.isEmpty, control != nil else { return }
        job.startIfDue { [self] in
            var login: SQLConfiguration = server.administration
            // Without a read view, a scan does not keep InnoDB from purging.
            login.initStatements += [
                DataCopySessionSettings.statement, "SET SESSION TRANSACTION ISOLATION LEVEL READ UNCOMMITTED",
            ]
            while !files.isEmpty {
                let file: String = files.removeFirst()
                do { try await check(file, login) } catch {
                    if !Task.isCancelled { add(file) }
                    throw error
                }
            }
        }
    }

    private func check(_ file: String, _ login: SQLConfiguration) async throws {
        var begun: ClusterCore.Instant = clock.now
        func pause() async throws {
            try await clock.sleep(for: (clock.now - begun) * Self.pauseFactor)
            begun = clock.now
        }
        let runner: SQLRunner = SQLRunner(login, deadline: .seconds(60), name: "damage-check")
        defer { runner.close() }
        for table in try await runner.run({ session throws(SQLError) in try Self.tables(in: file, session) }) {
            if let reason = try await readError(of: table, runner, login) {
                onDamage(CorruptTableOrFile(object: table.description, reason: reason))
                begun = clock.now
            } else {
                database.warnOnce(
                    """
                    the error log reports damage in the file of \(table), but the server can read that table, so \
                    nothing is repaired. To be sure, run CHECK TABLE for it, and check the disk
                    """)
                try await pause()
            }
        }
        try await pause()
    }

    /// Reads all rows and indexes. Unlike CHECK TABLE, this cannot mark an index as corrupt.
    private func readError(of table: TableName, _ runner: SQLRunner, _ login: SQLConfiguration) async throws -> String?
    {
        do {
            for query in try await runner.run({ session throws(SQLError) in try Self.scans(of: table, session) }) {
                _ = try await YieldingScan.run(query, on: runner, login: login, clock: clock)
            }
            return nil
        } catch let error as SQLError where error.kind == .server {
            return error.isDamage ? error.message : nil
        }
    }

    /// The tables in a file such as `./shop/orders#P#p1.ibd`, or those in the system tablespace for `./ibdata1`.
    private nonisolated static func tables(in file: String, _ session: SQLSession) throws(SQLError) -> [TableName] {
        let parts: [Substring] = file.split(separator: "/").filter { $0 != "." }.suffix(2)
        let name: String = parts.map { $0.prefix { $0 != "." && $0 != "#" } }.joined(separator: "/")
        let stem: SQL = "BINARY SUBSTRING_INDEX(NAME, '#', 1)"
        func decoded(_ side: Int) -> SQL {
            "CONVERT(CONVERT(SUBSTRING_INDEX(\(stem), '/', \(side)) USING filename) USING utf8mb4)"
        }
        let isInFile: SQL = file.contains("ibdata") ? "SPACE = 0" : "FALSE"
        return try session.query(
            """
            SELECT DISTINCT \(decoded(1)), \(decoded(-1)) FROM information_schema.INNODB_SYS_TABLES \
            WHERE NAME LIKE '%/%' AND (\(stem) = \(value: name) OR \(isInFile))
            """
        ).rows.map { TableName(schema: $0[0] ?? "", name: $0[1] ?? "") }
    }

    private nonisolated static func scans(of table: TableName, _ session: SQLSession) throws(SQLError) -> [SQL] {
        let range: TableNameRange = TableNameRange(only: .init(table))
        let indexes: [String] = try session.query("SHOW INDEX FROM \(table.quoted)").dictionaries
            .filter { $0["Index_type"] == "BTREE" && $0["Seq_in_index"] == "1" && $0["Ignored"] != "YES" }
            .compactMap { $0["Key_name"] }
        return indexes.map { "SELECT COUNT(*) FROM \(table.quoted) FORCE INDEX (\(identifier: $0))" }
            + (try TableChecksumQueries.find(in: range, session).tables.map(\.wholeChecksum))
    }
}
