import ClusterCore
import Foundation
import Keeper
import NodeRuntime

/// What lies in a store: copies of the data, and the log from the oldest of them on.
///
///     cluster             whose backups these are
///     copies/ID/000001    the stream of a copy, in parts
///     copies/ID/record    ``BackupRecord``; a copy without it is not whole
///     log/ERA-FIRST-LAST  batches of the log
///     stored              ``StoredLogEnd``
///     events              ``DisabledEvents``
package struct BackupCatalog: Sendable {
    struct Owner: Codable, Sendable, Equatable {
        var id: String
        var name: String

        init(id: String, name: String) {
            self.id = id
            self.name = name
        }
    }

    let store: any BackupStore
    private static let recordName = "record"
    private static let ownerName = "cluster"
    private static let endName = "stored"

    init(_ store: any BackupStore) { self.store = store }

    /// Opens a folder, or a bucket by `s3://`.
    static func open(
        _ destination: String, secret: String?, earlier: [String] = [], acceptsPlain: Bool = false,
        environment: [String: String] = ProcessInfo.processInfo.environment
    ) throws(BackupError) -> BackupCatalog {
        let store: any BackupStore =
            destination.hasPrefix("s3://")
            ? try S3Store(destination, environment: environment) : FolderStore(destination, marker: ownerName)
        return BackupCatalog(try SealedStore(store, secret: secret, earlier: earlier, acceptsPlain: acceptsPlain))
    }

    /// Nil when the store is empty.
    func owner() throws -> Owner? {
        guard try store.has(Self.ownerName) else { return nil }
        return try JSONDecoder().decode(Owner.self, from: Data(try store.get(Self.ownerName)))
    }

    /// Keeps two clusters from mixing their backups.
    /// - Parameter mayBeEmpty: False if there were backups before. Where a disk is not mounted, its mount point looks empty.
    func claim(for owner: Owner, mayBeEmpty: Bool = true) throws {
        if let known = try self.owner() {
            guard known.id != owner.id else { return }
            throw BackupError(
                "the destination holds backups of another cluster (\(known.name), \(known.id)); set another backup.destination"
            )
        }
        guard mayBeEmpty else {
            throw BackupError(
                "the destination is empty, and there were backups before. Is its disk mounted? If you have removed them, set another "
                    + "backup.destination")
        }
        try store.put(Self.ownerName, Array(JSONEncoder().encode(owner)))
    }

    // MARK: Copies

    /// The whole ones, the oldest first.
    package func copies() throws -> [BackupRecord] {
        try store.list("copies/").filter { $0.hasSuffix("/" + Self.recordName) }.map { name in
            try JSONDecoder().decode(BackupRecord.self, from: Data(try store.get(name)))
        }.sorted { $0.id < $1.id }
    }

    /// A copy that begins in the second of another one must not write over its parts.
    func unusedID(at time: Date) throws -> String {
        var time = time
        while try !store.list("copies/\(BackupRecord.id(at: time))/").isEmpty { time += 1 }
        return BackupRecord.id(at: time)
    }

    func copy(_ id: String) -> StoredCopy { StoredCopy(store, folder: "copies/\(id)/") }

    func finish(_ record: BackupRecord, retry: StoreRetry = StoreRetry(until: .now)) throws {
        // Somebody may have deleted what was not finished yet.
        var parts = 0
        try retry.run { parts = try store.list("copies/\(record.id)/").count }
        guard parts == record.parts else {
            throw BackupError("the copy \(record.id) has \(parts) of \(record.parts) parts; it is made again")
        }
        try store.put("copies/\(record.id)/\(Self.recordName)", Array(JSONEncoder().encode(record)))
    }

    /// Deletes a copy that an administrator names.
    /// - Parameter evenTheLast: Whether none may be left. The log alone is worth nothing.
    package func delete(_ id: String, evenTheLast: Bool) throws {
        if !evenTheLast, try copies().map(\.id) == [id] {
            throw BackupError("\(id) is the only backup. Run `wolfscale backup now` first, or add --yes")
        }
        try delete(id)
    }

    /// The record goes first, so that no reader takes the rest for a whole copy.
    func delete(_ id: String) throws {
        // Any other text could name the folder of all copies, or one outside.
        guard try folders().contains(id) else {
            throw BackupError("there is no backup `\(id)`; see `wolfscale backup list`")
        }
        for name in try store.list("copies/\(id)/").sorted(by: { a, _ in a.hasSuffix("/" + Self.recordName) }) {
            try store.delete(name)
        }
    }

    /// The IDs of all copies, also of those that were never finished.
    private func folders() throws -> Set<String> {
        Set(try store.list("copies/").compactMap { $0.split(separator: "/").dropFirst().first.map(String.init) })
    }

    // MARK: The log

    /// - Parameter era: Entries of another era have other content (``BackupRecord/era``).
    func log(era: UInt64) throws -> [LogPiece] { try log().filter { $0.era == era } }

    func log() throws -> [LogPiece] {
        try store.list(LogPiece.folder).compactMap { LogPiece(name: $0) }.sorted()
    }

    func put(_ piece: LogPiece, _ bytes: [UInt8]) throws { try store.put(piece.name, bytes) }
    func get(_ piece: LogPiece) throws -> [UInt8] { try store.get(piece.name) }

    func put(_ end: StoredLogEnd) throws { try store.put(Self.endName, Array(JSONEncoder().encode(end))) }

    func storedEnd() throws -> StoredLogEnd? {
        guard try store.has(Self.endName) else { return nil }
        return try JSONDecoder().decode(StoredLogEnd.self, from: Data(try store.get(Self.endName)))
    }

    // MARK: Cleaning up

    /// Removes all copies but the newest `keep`, those that were never finished, and the log that no copy needs.
    ///
    /// Done before a copy, too: what an interrupted one has left may take the room that the next one needs.
    /// - Parameter current: The one that is being made.
    func removeOld(keep: Int, current: String?) throws {
        try store.removeUnfinished()
        let whole = try copies()
        let kept = whole.suffix(keep)
        // One that was begun later is another member's.
        for id in try folders() where id < (current ?? "9") && !kept.contains(where: { $0.id == id }) { try delete(id) }
        guard let oldest = kept.first else { return }
        for piece in try log() where piece.era < oldest.era || piece.last <= oldest.position.lsn {
            try store.delete(piece.name)
        }
    }
}

/// The stream of one copy in a store, as a donor sent it (``CopyMessage``).
struct StoredCopy {
    struct Content: Sendable, Equatable {
        var dataBytes: UInt64 = 0
        var storedBytes: UInt64 = 0
        var parts = 0

        init() {}
    }

    private let store: any BackupStore
    private let folder: String
    private static let partBytes = 16 << 20

    init(_ store: any BackupStore, folder: String) {
        self.store = store
        self.folder = folder
    }

    private func name(_ part: Int) -> String {
        folder + String(repeating: "0", count: max(0, 6 - "\(part)".count)) + "\(part)"
    }

    /// Stores what a donor sends. Waits for minutes or hours.
    func receive(
        from source: any ByteSource, retry: StoreRetry, progress: (Content) -> Void
    ) throws -> Content {
        var content = Content()
        var part: [UInt8] = []
        func flush() throws {
            content.parts += 1
            content.storedBytes += UInt64(part.count)
            try retry.run { try store.put(name(content.parts), part) }
            part.removeAll(keepingCapacity: true)
            progress(content)
        }
        while true {
            let header = try source.read(exactly: CopyCodec.headerBytes)
            guard !header.isEmpty else { throw BackupError("the copy ended in the middle; it is begun again") }
            let payload = try source.read(exactly: try CopyCodec.payloadLength(header))
            part += header
            part += payload
            if CopyCodec.isData(header) {
                if part.count >= Self.partBytes { try flush() }
                continue
            }
            switch try CopyCodec.decode(header, payload) {
            case .begin(let beginning): content.dataBytes = beginning.dataBytes
            case .end:
                try flush()
                return content
            case .failed(let reason): throw BackupError("the database could not be copied: \(reason)")
            case .request, .data: throw BackupError("the donor sent a message where none may come")
            }
        }
    }

    /// Reads it back, for ``CopyReceiver``.
    func source(parts: Int) -> any ByteSource { Parts(names: (1...max(1, parts)).map(name), store: store) }

    private final class Parts: ByteSource {
        private var names: ArraySlice<String>
        private let store: any BackupStore
        private var bytes: ArraySlice<UInt8> = []

        init(names: [String], store: any BackupStore) {
            self.names = names[...]
            self.store = store
        }

        func read(exactly count: Int) throws -> [UInt8] {
            while bytes.count < count, let name = names.popFirst() { bytes += try store.get(name) }
            defer { bytes = bytes.dropFirst(count) }
            return Array(bytes.prefix(count))
        }
    }
}

extension Configuration {
    /// - Parameters:
    ///   - place: Instead of `backup.destination`.
    ///   - keyFile: Instead of the configured one.
    package func openBackups(at place: String? = nil, keyFile: String? = nil) throws -> BackupCatalog {
        guard let destination = place ?? backup.destination else {
            throw CommandFailure("backup.destination is not set in \(file ?? "the configuration")")
        }
        let secrets = try backupSecrets(keyFile: keyFile)
        // The configured key need not be that of a place that somebody names.
        return try BackupCatalog.open(
            destination, secret: secrets?.newest, earlier: secrets?.earlier ?? [],
            acceptsPlain: place != nil && keyFile == nil)
    }
}
