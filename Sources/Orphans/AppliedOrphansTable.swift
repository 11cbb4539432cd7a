import ClusterCore
import DataTransfer
import Foundation
import MariaDBClient
import MariaDBWire
import Platform

/// A table that records orphans by their digest. Its row is inserted in the same transaction as the orphan's changes,
/// so neither a crash nor a retry applies them twice.
struct AppliedOrphansTable {
    /// The ledger of orphans applied at the primary. It is replicated and copied like an application's table.
    static let applied = AppliedOrphansTable(table: TableName(schema: "wolfscale", name: "applied_orphans"))
    /// The ledger of orphans undone at a bridge's former primary site. It stays local, because copies and verifications
    /// skip the `mysql` schema's own tables.
    static let undone = AppliedOrphansTable(table: TableName(schema: "mysql", name: "wolfscale_undone_orphans"))

    let table: TableName

    fileprivate static let schemaDefinition: SQL = "CREATE DATABASE IF NOT EXISTS `wolfscale`"

    var definitions: [SQL] {
        let definition: SQL = """
            CREATE TABLE IF NOT EXISTS \(table.quoted) (digest BINARY(32) PRIMARY KEY, gtid VARBINARY(64) NOT NULL, \
            written_at DATETIME NOT NULL) ENGINE=InnoDB DEFAULT CHARSET=binary
            """
        return table.schema == "mysql" ? [definition] : [Self.schemaDefinition, definition]
    }

    func insertion(digest: String, gtid: String) -> SQL {
        "INSERT INTO \(table.quoted) VALUES (\(value: digest), \(value: gtid), UTC_TIMESTAMP())"
    }

    func create(_ session: SQLSession) throws(SQLError) {
        guard try session.rowsIfTableExists("SELECT 1 FROM \(table.quoted) LIMIT 0") == nil else { return }
        for definition in definitions { try session.query(definition) }
    }

    /// Those of `digests` that the ledger has.
    func find(_ digests: [String], _ session: SQLSession) throws(SQLError) -> [String] {
        if digests.isEmpty { return [] }
        let list: SQL = digests.map(SQL.init(value:)).joined(separator: ",")
        let rows = try session.rowsIfTableExists("SELECT digest FROM \(table.quoted) WHERE digest IN (\(list))")
        return rows?.compactMap { $0[0] } ?? []
    }
}

extension DecodedBinlogTransaction {
    /// The GTID as text.
    package var name: String { gtid?.description ?? "?" }

    /// Whether the agent wrote this transaction to undo orphans or to create one of its own tables. Such a transaction
    /// is neither applied nor undone.
    package var isBookkeeping: Bool {
        if changes.first?.table.name == AppliedOrphansTable.undone.table { return true }
        guard problem == nil, changes.isEmpty, statements.count == 1 else { return false }
        let plain = statements[0].filter { $0 != "`" }
        return statements[0] == AppliedOrphansTable.schemaDefinition.text
            || plain.hasPrefix("CREATE OR REPLACE TABLE mysql.wolfscale_")
            || ["mysql.wolfscale_", "wolfscale."].contains { plain.hasPrefix("CREATE TABLE IF NOT EXISTS \($0)") }
    }

    /// The changes without those to the tables in `mysql` that describe one site only.
    package var applicationChanges: [RowChange] {
        changes.filter {
            !$0.isOfLocalSystemTable && !($0.table.name.schema == "mysql" && $0.table.name.name.hasPrefix("wolfscale_"))
        }
    }

    /// Whether the transaction changes any application data.
    var isRelevant: Bool { !isBookkeeping && (obstacle != nil || !applicationChanges.isEmpty) }

    /// Why the transaction cannot be applied as plain row changes; nil if it can.
    package var obstacle: String? {
        if let problem { return problem.shortened(to: 300) }
        return statements.first.map { "it is logged as a statement: \($0.shortened(to: 300))" }
    }
}

/// Adapts the output of `mariadb-binlog`, so that it can be executed at the current primary.
///
/// The transactions get new GTIDs there: Galera refuses the old ones (error 1231), and a cluster has assigned them
/// again. Each transaction also records itself in the ledger, so that it is not applied a second time.
enum OrphanScriptRewriter {
    private static let droppedSettings = ["gtid_domain_id", "server_id", "gtid_seq_no"]

    /// Rewrites the replay script at `path`, if it exists.
    ///
    /// - Parameter digests: The digest of each transaction, by GTID.
    static func rewrite(_ path: String, digests: [String: String]) throws {
        guard let input = fopen(path, "re") else { return }
        defer { fclose(input) }
        let temporary = path + ".new"
        try DurableFile.write("", to: temporary)
        guard let output = fopen(temporary, "we")
        else {
            throw ServerControlError.commandFailed(
                "cannot write \(temporary); check the free space and the owner of its folder")
        }
        if !digests.isEmpty { fputs(AppliedOrphansTable.applied.definitions.script, output) }
        copy(input, to: output, digests)
        let isComplete = ferror(input) == 0 && ferror(output) == 0
        guard fclose(output) == 0, isComplete else {
            throw ServerControlError.commandFailed(
                """
                cannot write \(path): \(String(cString: strerror(errno))). Check the free space and the owner of its \
                folder
                """)
        }
        try DurableFile.publish(temporary, as: path)
    }

    private static func copy(
        _ input: UnsafeMutablePointer<FILE>, to output: UnsafeMutablePointer<FILE>, _ digests: [String: String]
    ) {
        var (buffer, capacity): (UnsafeMutablePointer<CChar>?, Int) = (nil, 0)
        defer { free(buffer) }
        // The current GTID, set only between a transaction's GTID event and its first statement.
        var gtid: String?
        // The lines so far of a comment that a line break in a table's name has interrupted.
        var comment: [UInt8] = []
        while case let count = getline(&buffer, &capacity, input), count > 0, let buffer {
            let bytes: UnsafeRawBufferPointer = UnsafeRawBufferPointer(start: buffer, count: count)
            if !comment.isEmpty || BinlogTextParser.endsInsideName(comment: bytes) {
                if !comment.isEmpty { fputs("# ", output) }
                fwrite(buffer, 1, count, output)
                comment += bytes
                if !BinlogTextParser.endsInsideName(comment: comment) { comment = [] }
                continue
            }
            let first = UInt8(truncatingIfNeeded: buffer[0])
            let isOfInterest = count < 300 && (gtid != nil || first == UInt8(ascii: "#"))
            let line = isOfInterest ? String(cString: buffer) : ""
            if line.hasPrefix("/*"), droppedSettings.contains(where: { line.contains(" SET @@session.\($0)=") }) {
                continue
            }
            fwrite(buffer, 1, count, output)
            if line.hasPrefix("#"), !line.hasPrefix("#Q>"), let mark = line.range(of: "\tGTID ") {
                gtid = String(line[mark.upperBound...].prefix { !$0.isWhitespace })
            } else if let name = gtid, !line.hasPrefix("/*") {
                gtid = nil
                guard line == "START TRANSACTION\n" || line == "BEGIN\n", let digest = digests[name] else { continue }
                // The delimiter on the next line ends this statement.
                fputs("/*!*/;\n\(AppliedOrphansTable.applied.insertion(digest: digest, gtid: name))\n", output)
            }
        }
    }
}
