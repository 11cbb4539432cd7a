import ClusterCore
import DataTransfer
import MariaDBClient

/// What a fenced site holds before it is resynchronised: its definitions, and the checksums of its rows.
struct FencedSiteSurvey {
    /// One node's copy of a table.
    struct TableCopy {
        let table: ResyncTable
        let session: SQLSession
    }

    let definitions: SiteDefinitions
    /// The distinct readable copies of each table. Only a table that Galera does not replicate can have several.
    private(set) var copies: [TableName: [TableCopy]] = [:]
    /// The tables that no node can read to the end, each with the error.
    private(set) var unreadable: [TableName: String] = [:]
    private var signatures: [ResyncTableSignature] = []
    private let scratch: ResyncScratchFile

    /// - Parameters:
    ///   - nodes: A session at each node. The first that can read a table is compared.
    ///   - distrusted: The tables that are copied whole in any case.
    ///   - progress: Called with the estimated size of each table that was read.
    init(
        _ definitions: SiteDefinitions, at nodes: [SQLSession], distrusted: VolatileTables, scratch: ResyncScratchFile,
        progress: (UInt64) -> Void
    ) throws {
        self.scratch = scratch
        self.definitions = definitions
        for (entry, creation) in definitions.tablesWithRows {
            let name: TableName = entry.tableName
            try read(name, definedAs: distrusted.contains(name) ? nil : SiteDefinitions.comparable(creation), at: nodes)
            progress(entry.bytes)
        }
    }

    /// Passes each encoded frame of the site's signature to `send`.
    func sendSignature(_ send: ([UInt8]) throws -> Void) throws {
        for signature in signatures {
            try send(ResyncFrame.signature(signature).encoded())
            try scratch.forEach(in: signature.name.quoted.text, send)
        }
        try send(ResyncFrame.end.encoded())
    }

    private mutating func read(_ name: TableName, definedAs definition: ExactText?, at nodes: [SQLSession]) throws {
        var readable: [Int64: TableCopy] = [:]
        var opened: TableCopy?
        var damage: SQLError?
        for session in nodes {
            do {
                let copy: TableCopy = TableCopy(table: try ResyncTable(name, session), session: session)
                opened = copy
                if readable.isEmpty || !copy.table.isInnoDB { readable[try storeChecksums(of: copy)] = copy }
            } catch let error as SQLError where error.isUnreadableTable { damage = error }
        }
        copies[name] = readable.isEmpty ? opened.map { [$0] } : Array(readable.values)
        if readable.isEmpty { unreadable[name] = damage?.message }
        guard readable.count == 1, let table = readable.values.first?.table else { return }
        signatures.append(
            ResyncTableSignature(name: name, layout: table.layout, definition: damage == nil ? definition : nil))
    }

    /// - Returns: The checksum of the whole table.
    private func storeChecksums(of copy: TableCopy) throws -> Int64 {
        let queue: String = copy.table.name.quoted.text
        var total: Int64 = 0
        try scratch.removeAll(in: queue)
        try copy.table.forEachRange(copy.session) { range, checksums in
            try scratch.append(ResyncFrame.checksums(range, checksums).encoded(), to: queue)
            total = ResyncTable.total(checksums + [total])
        }
        return total
    }
}
