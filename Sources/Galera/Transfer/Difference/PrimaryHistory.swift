import ClusterCore
import DataTransfer
import Foundation
import MariaDBClient
import MariaDBWire
import NIOCore
import Orphans
import Replication

/// Explains differing rows by the primary site's log, including the changes that have no row events there: those of
/// statements, and of cascading foreign keys.
final class PrimaryHistory {
    private struct Cascade {
        let parent: ResyncTable
        let child: ResyncTable
        let parentColumns: [Int]
        let childColumns: [Int]
    }

    private let differences: RowDifferences
    private let scratch: ResyncScratchFile
    private let ownDomain: UInt32?
    private let cascades: [Cascade]
    private var scanner: BinlogChangeScanner = BinlogChangeScanner()

    /// A statement without any of these words leaves all rows as they are.
    private static let rowChangingWords: Set<Substring> = [
        "truncate", "drop", "rename", "replace", "partition", "ignore", "tablespace", "modify", "change", "convert",
        "insert", "update", "delete", "load", "select",
    ]

    init(
        explaining differences: RowDifferences, at site: FencedSiteSurvey, domain: UInt32?, scratch: ResyncScratchFile,
        _ session: SQLSession
    ) throws {
        (self.differences, self.scratch, ownDomain) = (differences, scratch, domain)
        cascades = try TableDefinitionCache.readCascadingKeys(session).compactMap { key in
            guard let parent = site.copies(of: key.parent).first?.table,
                let child = site.copies(of: key.child).first?.table
            else { return nil }
            return Cascade(
                parent: parent, child: child,
                parentColumns: key.parentColumns.compactMap(parent.definition.position(of:)),
                childColumns: key.childColumns.compactMap(child.definition.position(of:)))
        }
        // The hashes of the referenced values from which, or to which, a change has cascaded.
        try scratch.run("CREATE TABLE cascaded (reference INTEGER PRIMARY KEY)")
    }

    /// Call this only when all differing rows are known.
    func append(_ events: [UInt8]) throws {
        try scanner.scan(ByteBuffer(bytes: events)) { item, gtid in
            switch item {
            case .row(let change):
                try differences.explain(byLogged: change, isOwn: gtid?.domain == ownDomain)
                try noteCascades(of: change)
            case .statement(let text):
                differences.tablesWithoutBase.formUnion(Self.tables(changedBy: text, among: differences.tables.keys))
            case .undecodable(let table):
                differences.tablesWithoutBase.formUnion(table.map { [$0] } ?? Array(differences.tables.keys))
            }
        }
    }

    /// Follows the cascades from parents to children, until no further row is reached.
    func finish() throws {
        var hasGrown: Bool = true
        while exchange(&hasGrown, with: false) {
            for (index, cascade) in cascades.enumerated() {
                if differences.tablesWithoutBase.contains(cascade.parent.name),
                    differences.tablesWithoutBase.insert(cascade.child.name).inserted
                {
                    hasGrown = true
                }
                let found: Bool = try differences.explain(in: cascade.child) { own, primary in
                    let references: [SQLite.Value] = [own, primary].map {
                        $0?.hash(of: cascade.childColumns, seed: index) ?? .null
                    }
                    if try scratch.run("SELECT 1 FROM cascaded WHERE reference IN (?, ?)", references[0], references[1])
                        .isEmpty
                    {
                        return false
                    }
                    try noteCascades(in: cascade.child.name, from: own, to: primary)
                    return true
                }
                hasGrown = hasGrown || found
            }
        }
    }

    /// The tables whose rows a statement may have changed. In doubt, that is each table that it names.
    static func tables(changedBy statement: String, among tables: some Sequence<TableName>) -> [TableName] {
        func words(_ text: String) -> [Substring] {
            text.lowercased().split { !$0.isLetter && !$0.isNumber && $0 != "_" }
        }
        let all: [Substring] = words(statement)
        let used: Set<Substring> = Set(all)
        if all.first == "grant" || all.first == "revoke" || used.isDisjoint(with: rowChangingWords) { return [] }
        let namesDatabase: Bool = !used.isDisjoint(with: ["database", "schema"])
        return tables.filter {
            used.isSuperset(of: words($0.name)) || namesDatabase && used.isSuperset(of: words($0.schema))
        }
    }

    private func noteCascades(of change: RowChange) throws {
        guard change.checksForeignKeys,
            let parent = cascades.first(where: { $0.parent.name == change.table.name })?.parent
        else { return }
        guard let images = parent.encoder.images(of: change) else {
            differences.tablesWithoutBase.insert(parent.name)
            return
        }
        guard let before = images.before else { return }
        try noteCascades(
            in: parent.name, from: RowVersion(before, of: parent), to: images.after.map { RowVersion($0, of: parent) })
    }

    private func noteCascades(in table: TableName, from before: RowVersion?, to after: RowVersion?) throws {
        for (index, cascade) in cascades.enumerated() where cascade.parent.name == table {
            let references: [SQLite.Value?] = [before, after].map { $0?.hash(of: cascade.parentColumns, seed: index) }
            guard references[0] != references[1] else { continue }
            for case let reference? in references {
                try scratch.run("INSERT OR IGNORE INTO cascaded VALUES (?)", reference)
            }
        }
    }
}
