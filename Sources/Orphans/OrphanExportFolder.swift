import APIModel
import ClusterCore
import Cryptography
import Foundation
import MariaDBWire
import NIOCore
import Platform

/// One export in `<data_dir>/orphans`: binary log files, `orphans.sql`, `orphans.replay.sql` and the manifest. All
/// methods block on the disk.
package struct OrphanExportFolder: Sendable {
    package let directory: String

    private static let draftPrefix: String = ".draft"

    package init(directory: String) { self.directory = directory }

    package var name: String { URL(fileURLWithPath: directory).lastPathComponent }

    /// The exports in `parent`, the oldest first.
    package static func all(in parent: String) throws -> [OrphanExportFolder] {
        let names = try FileManager.default.names(inDirectory: parent)
        func stamp(_ name: String) -> Substring { name.dropFirst(name.hasPrefix("log-") ? 4 : 0) }
        return try names.filter { !$0.hasPrefix(".") }.sorted { stamp($0) < stamp($1) }
            .map { OrphanExportFolder(directory: "\(parent)/\($0)") }
            .filter { folder in
                try !folder.binlogs().isEmpty
                    || ["orphans.sql", OrphanExportManifest.fileName].contains {
                        FileManager.default.fileExists(atPath: "\(folder.directory)/\($0)")
                    }
            }
    }

    /// A hidden folder for an export in progress, which gets its final name when it is complete.
    package static func draft(named name: String, in parent: String) -> OrphanExportFolder {
        OrphanExportFolder(directory: "\(parent)/\(draftPrefix)\(name)")
    }

    /// Removes the drafts that a killed agent has left. Their rows are still in the database.
    package static func removeDrafts(in parent: String) throws {
        for name in try FileManager.default.names(inDirectory: parent) where name.hasPrefix(draftPrefix) {
            try FileManager.default.removeItem(atPath: "\(parent)/\(name)")
        }
    }

    /// A path in `parent` for a new export, named after `date`.
    package static func newDirectory(in parent: String, prefix: String = "", suffix: String = "", at date: Date)
        -> String
    {
        let stamp = ISO8601DateFormatter().string(from: date).replacingOccurrences(of: ":", with: "")
        var (path, number) = ("\(parent)/\(prefix)\(stamp)\(suffix)", 1)
        while FileManager.default.fileExists(atPath: path) {
            number += 1
            path = "\(parent)/\(prefix)\(stamp)-\(number)\(suffix)"
        }
        return path
    }

    /// The files that are named like binary logs: `name.000001`.
    package func binlogs() throws -> [String] {
        let names = try FileManager.default.names(inDirectory: directory)
        return names.compactMap { name -> (number: Int, path: String)? in
            guard let suffix = name.split(separator: ".").last, suffix.count >= 6, let number = Int(suffix) else {
                return nil
            }
            return (number, "\(directory)/\(name)")
        }.sorted { $0.number < $1.number }.map(\.path)
    }

    // MARK: The manifest

    package func manifest() throws -> OrphanExportManifest {
        if let manifest = try OrphanExportManifest.read(in: directory) { return manifest }
        let written = try FileManager.default.attributesOfItem(atPath: directory)[.modificationDate] as? Date
        return OrphanExportManifest(
            state: .unknown, exportedAt: (written ?? .distantPast).formatted(.iso8601),
            obstacle: try binlogs().isEmpty ? "an earlier release exported it as text only" : nil)
    }

    package var summary: OrphanExportSummary {
        let manifest: OrphanExportManifest
        do { manifest = try self.manifest() } catch {
            manifest = OrphanExportManifest(
                state: .unknown, exportedAt: "", obstacle: "\(OrphanExportManifest.fileName) is damaged")
        }
        var summary: OrphanExportSummary = OrphanExportSummary(
            name: name, directory: directory, exportedAt: manifest.exportedAt, state: manifest.state,
            transactions: manifest.transactions, obstacle: manifest.obstacle)
        summary.caution = manifest.caution
        return summary
    }

    package func update(_ change: (inout OrphanExportManifest) -> Void) throws {
        var manifest = try manifest()
        change(&manifest)
        try manifest.write(in: directory)
    }

    package func setState(_ state: OrphanExportSummary.State) throws { try update { $0.state = state } }

    /// Whether the site of a bridge has rejoined since this export.
    package var hasRejoined: Bool { (try? manifest())?.site?.hasRejoined == true }

    package func markRejoined() throws { try update { $0.site?.hasRejoined = true } }

    // MARK: Completing an export

    /// Writes the manifest, and makes all files durable. Call it before the export is reported. (I20)
    ///
    /// - Parameter shared: transactions through this state are in the cluster's log, and no orphans.
    @discardableResult
    package func seal(shared: GTIDState, site: OrphanExportManifest.Site? = nil, obstacle: String? = nil, at date: Date)
        throws -> OrphanExportManifest
    {
        var manifest = OrphanExportManifest(
            exportedAt: date.formatted(.iso8601), shared: shared, obstacle: obstacle, site: site)
        let files: [String] = try binlogs()
        var digests: [String: String] = [:]
        var (count, fingerprint) = (0, [UInt8]())
        do {
            let reader = OrphanBinlogReader(files, shared: shared)
            while let events = try reader.next() {
                let transaction = DecodedBinlogTransaction(events)
                if transaction.isBookkeeping { continue }
                let digest = transaction.digest
                fingerprint = CryptoHash.sha256(fingerprint, Array(digest.utf8))
                guard transaction.isRelevant else { continue }
                count += 1
                if transaction.obstacle == nil { digests[transaction.name] = digest }
            }
            (manifest.transactions, manifest.fingerprint) = (count, fingerprint.hex)
        } catch let error as BinlogDecodingError { manifest.obstacle = error.description }
        try OrphanScriptRewriter.rewrite(directory + "/orphans.replay.sql", digests: digests)
        try DurableFile.syncTree(directory)
        try manifest.write(in: directory)
        return manifest
    }

    // MARK: Reading

    /// Whether the latest export from the site's binlogs, beside this one, has all its transactions. False if either
    /// export cannot be read.
    package var repeatsLatestSiteExport: Bool {
        let exports: [OrphanExportFolder] = (try? Self.all(in: DurableFile.parent(of: directory))) ?? []
        let latest = exports.last { (try? $0.manifest())?.site != nil }
        return (try? latest?.hasAllTransactions(of: self)) == true
    }

    /// Whether this export can be applied, and has every transaction of `other`.
    package func hasAllTransactions(of other: OrphanExportFolder) throws -> Bool {
        guard try manifest().obstacle == nil else { return false }
        var missing: Set<String> = []
        try other.forEachDigest { missing.insert($0) }
        try forEachDigest { missing.remove($0) }
        return missing.isEmpty
    }

    private func forEachDigest(_ body: (String) -> Void) throws {
        let reader: OrphanBinlogReader = try reader()
        while let events = try reader.next() {
            let transaction = DecodedBinlogTransaction(events)
            if !transaction.isBookkeeping { body(transaction.digest) }
        }
    }

    package func reader() throws -> OrphanBinlogReader {
        OrphanBinlogReader(try binlogs(), shared: try manifest().shared ?? GTIDState())
    }
}

package final class OrphanBinlogReader: @unchecked Sendable {  // its owner calls it from one thread at a time
    /// Returns the next piece of the events; nil at the end.
    private let read: () throws -> [UInt8]?
    private let shared: [GTID]
    private var splitter = BinlogTransactionSplitter()
    private var ready: ArraySlice<ByteBuffer> = []

    static let magic = Data([0xFE, 0x62, 0x69, 0x6E])
    static let readBytes = 1 << 20

    init(shared: GTIDState, read: @escaping () throws -> [UInt8]?) {
        self.shared = shared.gtids
        self.read = read
    }

    package convenience init(_ files: [String], shared: GTIDState) {
        var unread: ArraySlice<String> = files[...]
        var file: FileHandle?
        self.init(shared: shared) {
            if let data = try file?.read(upToCount: Self.readBytes), !data.isEmpty { return [UInt8](data) }
            // A large transaction may continue in the next file.
            guard let path = unread.popFirst() else { return nil }
            file = try Self.open(path)
            return []
        }
    }

    /// The events of the next orphan; nil at the end.
    package func next() throws -> ByteBuffer? {
        while let events = try nextTransaction() {
            guard let gtid = GTIDEvent(events)?.gtid,
                shared.contains(where: {
                    $0.domain == gtid.domain && $0.server == gtid.server && $0.sequence >= gtid.sequence
                })
            else { return events }
        }
        return nil
    }

    private func nextTransaction() throws -> ByteBuffer? {
        while ready.isEmpty {
            guard let piece = try read() else { return splitter.finish() }
            ready = try splitter.append(ByteBuffer(bytes: piece))[...]
        }
        return ready.popFirst()
    }

    private static func open(_ path: String) throws -> FileHandle {
        let file = try FileHandle(forReadingFrom: URL(fileURLWithPath: path))
        guard try file.read(upToCount: magic.count) == magic else {
            throw BinlogDecodingError(
                """
                \(path) is not a binary log, so the export is damaged; read its SQL file, and enter what you \
                need by hand
                """)
        }
        return file
    }
}

/// `export.json`: what an export holds, and what became of it. Exports of earlier releases lack it until a command
/// changes their state.
package struct OrphanExportManifest: Codable, Sendable {
    package var state = OrphanExportSummary.State.open
    /// The time of the export in RFC 3339 format, in UTC.
    package var exportedAt: String
    package var transactions: Int?
    /// The files may also hold transactions that the cluster has: those through this state. Nil for an export of an
    /// earlier release.
    package var shared: GTIDState?
    /// A digest of all orphans. Two exports of the same orphans have the same one.
    package var fingerprint: String?
    /// Why the export cannot be applied.
    package var obstacle: String?
    /// Why applying the export could undo newer writes.
    package var caution: String?
    /// The Galera site's positions; nil unless the export is from the diverged site of a bridge.
    package var site: Site?

    package struct Site: Codable, Sendable {
        /// The export has the transactions after this state.
        package var after: GTIDState
        /// The site's GTID state at the time of the export.
        package var through: GTIDState
        /// Some orphans are missing, because their binary logs were purged.
        package var isIncomplete = false
        /// Whether the site has rejoined the bridge since the export.
        package var hasRejoined = false

        package init(after: GTIDState, through: GTIDState, isIncomplete: Bool = false) {
            self.after = after
            self.through = through
            self.isIncomplete = isIncomplete
        }

        enum CodingKeys: String, CodingKey {
            case after, through
            case isIncomplete = "incomplete"
            case hasRejoined = "rejoined"
        }
    }

    enum CodingKeys: String, CodingKey {
        case state, transactions, shared, fingerprint, obstacle, caution, site
        case exportedAt = "exported_at"
    }

    static let fileName = "export.json"

    /// Reads the manifest of the export in `directory`; nil if it has none.
    package static func read(in directory: String) throws -> OrphanExportManifest? {
        guard let data = FileManager.default.contents(atPath: "\(directory)/\(fileName)") else { return nil }
        return try JSONDecoder().decode(OrphanExportManifest.self, from: data)
    }

    /// Replaces the file atomically and durably.
    func write(in directory: String) throws {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.prettyPrinted, .sortedKeys]
        let text = String(decoding: try encoder.encode(self), as: UTF8.self)
        try DurableFile.write(text + "\n", to: "\(directory)/\(Self.fileName)")
    }
}
