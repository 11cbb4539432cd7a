import Config
import Cryptography
import DataTransfer
import Foundation
import Platform

/// The layout of a backup destination: base backups ("copies"), and the archived log from the oldest of them on.
///
///     cluster             the cluster that owns the backups
///     copies/ID/000001    the stream of a copy, in parts
///     copies/ID/record    ``BaseBackupMetadata``; a copy without it is incomplete
///     log/ERA-FIRST-LAST  batches of the log
///     stored              ``ArchivedLogEnd``
///     events              ``DisabledSQLEventHistory``
///     timelines           ``BackupTimeline`` of each era, on a bridge
///     proof               ``TrialRestoreRecord``
///     positions           the ids of the copies whose position `backup check` has proved
package struct BackupCatalog: Sendable {
    struct OwningCluster: Codable, Sendable, Equatable {
        var id: String
        var name: String
        /// Whether encryption was turned on after the first backups.
        var hasPlainObjects: Bool?
    }

    private(set) var store: EncryptingBackupStore
    /// The cluster that owns the destination; nil while the destination is empty.
    private(set) var owner: OwningCluster?

    static let ownerName = "cluster"
    static let endName = "stored"
    static let eventsName = "events"
    static let trialName = "proof"
    static let timelinesName: String = "timelines"
    static let positionsName: String = "positions"
    /// The objects that are overwritten instead of pruned.
    static let metadataNames = [endName, eventsName, trialName, timelinesName, positionsName]

    static func recordName(_ id: String) -> String { "copies/\(id)/record" }

    /// Reads the owner. The key of that object is the destination's current key, and encrypts what this catalog writes.
    init(_ objects: any BackupStore, keys: [MasterKey] = []) throws {
        store = EncryptingBackupStore(store: objects, keys: keys)
        guard try store.has(Self.ownerName) else { return }
        let (bytes, key, format) = try store.open(Self.ownerName)
        owner = try JSONDecoder().decode(OwningCluster.self, from: Data(bytes))
        (store.writeKey, store.writesFormat1) = (key, format == 1)
        store.acceptsPlain = key == nil || owner?.hasPlainObjects == true
    }

    /// The key that encrypts new objects.
    package var currentKey: MasterKeyID? { store.writeKey?.id }
    package var clusterID: String? { owner?.id }

    /// Calls `body` for each unencrypted object that is read from now on.
    package mutating func onPlainObject(_ body: @escaping @Sendable () -> Void) { store.onPlainObject = body }

    /// Prepares the destination for this cluster's backups, and changes its key if the policy says so.
    ///
    /// - Parameter mayBeEmpty: False if there were backups before. Where a disk is not mounted, its mount point looks empty.
    mutating func claim(
        for cluster: OwningCluster, policy: BackupKeyPolicy = BackupKeyPolicy(), mayBeEmpty: Bool = true
    ) throws {
        if let owner, owner.id != cluster.id {
            throw BackupError(
                "the destination holds backups of another cluster (\(owner.name), \(owner.id)); set another backup.destination"
            )
        }
        guard owner != nil || mayBeEmpty else {
            throw BackupError(
                "the destination is empty, and there were backups before. Is its disk mounted? If you have removed them, set another "
                    + "backup.destination")
        }
        store.writesFormat1 = policy.hasEarlierRelease
        let key = policy.choose(current: store.writeKey, isNew: owner == nil)
        guard owner == nil || key?.id != currentKey else { return }
        var claimed = owner ?? cluster
        if owner != nil, currentKey == nil { claimed.hasPlainObjects = true }
        store.writeKey = key
        // The owner object is written last, so that an interrupted key change is repeated.
        for name in Self.metadataNames where try owner != nil && store.has(name) {
            if let bytes = try ifReadable({ try store.get(name) }) { try store.put(name, bytes) }
        }
        try save(claimed, as: Self.ownerName)
        owner = claimed
    }

    // MARK: Base backups

    /// An id for a new backup. One that starts in the same second as another must not overwrite its parts.
    func unusedID(at time: Date) throws -> String {
        var time = time
        while try !store.list("copies/\(BaseBackupMetadata.id(at: time))/").isEmpty { time += 1 }
        return BaseBackupMetadata.id(at: time)
    }

    func copy(_ id: String) -> StoredBaseBackup { StoredBaseBackup(store: store, folder: "copies/\(id)/") }

    package func data(of backup: BaseBackupMetadata) -> any BlockingByteReader {
        copy(backup.id).source(parts: backup.parts)
    }

    func finish(_ record: BaseBackupMetadata, retry: BackupStoreRetry = BackupStoreRetry(for: .zero)) throws {
        // Somebody may have deleted parts of the backup while it was unfinished.
        let parts = try retry.run { try store.list("copies/\(record.id)/").count }
        guard parts == record.parts else {
            throw BackupError("the copy \(record.id) has \(parts) of \(record.parts) parts; it is made again")
        }
        try save(record, as: Self.recordName(record.id))
    }

    // MARK: The log

    func put(_ piece: ArchivedLogRange, _ bytes: [UInt8]) throws { try store.put(piece.name, bytes) }
    func get(_ piece: ArchivedLogRange) throws -> [UInt8] { try store.get(piece.name) }

    // MARK: Metadata

    func put(_ end: ArchivedLogEnd) throws { try save(end, as: Self.endName) }
    func storedEnd() throws -> ArchivedLogEnd? { try load(Self.endName) }

    package func recordTrial(of backup: BaseBackupMetadata, at time: Date, on node: String) throws {
        try put(TrialRestoreRecord(at: time, copy: backup.id, node: node))
    }

    func put(_ trial: TrialRestoreRecord) throws { try save(trial, as: Self.trialName) }
    func lastTrial() throws -> TrialRestoreRecord? { try load(Self.trialName) }

    /// Unreadable timelines count as none: a restore by GTID still works, and the archiver writes them again.
    func timelines() throws -> [BackupTimeline] { try ifReadable { try load(Self.timelinesName) } ?? [] }

    /// Stores the timeline of one era, and keeps those from `oldestEra` on. After a forced failover, the old primary
    /// site may still be writing its own.
    func put(_ timeline: BackupTimeline, oldestEra: UInt64) throws {
        let others = try timelines().filter { $0.era != timeline.era && $0.era >= oldestEra }
        try save(others + [timeline], as: Self.timelinesName)
    }

    func disabledEvents() throws -> DisabledSQLEventHistory { try load(Self.eventsName) ?? DisabledSQLEventHistory() }

    func record(_ change: DisabledSQLEventHistory.Change) throws {
        // A list of events that is damaged, or needs a former key, must not stop the backups.
        var events = try ifReadable(disabledEvents) ?? DisabledSQLEventHistory()
        events.record(change)
        // An unchanged list is written too, because the encryption key may have changed.
        try save(events, as: Self.eventsName)
    }

    func save(_ value: some Encodable, as name: String) throws {
        try store.put(name, Array(JSONEncoder().encode(value)))
    }

    func load<Value: Decodable>(_ name: String) throws -> Value? {
        try store.has(name) ? JSONDecoder().decode(Value.self, from: Data(store.get(name))) : nil
    }

    /// Whether the destination is a versioned bucket in which pruning frees no space.
    package func keepsDeletedObjects() throws -> Bool {
        try (store.store as? S3BackupStore)?.keepsDeletedObjects() ?? false
    }
}

extension Configuration {
    /// Opens a folder, or a bucket by `s3://`; blocks.
    ///
    /// - Parameters:
    ///   - place: Replaces `backup.destination`.
    ///   - versionsUntil: Reads the versions that a bucket received until then, including deleted ones.
    package func openBackups(at place: String? = nil, keys: KeyRing? = nil, versionsUntil: Date? = nil) throws
        -> BackupCatalog
    {
        guard let destination = place ?? backup.destination else {
            throw CLIError(
                """
                backup.destination is not set in \(file ?? "the configuration"); set it to the folder or \
                s3://BUCKET/PREFIX of the backups
                """)
        }
        let keys = keys ?? KeyRing(self)
        _ = try keys.backupKeys()
        guard destination.hasPrefix("s3://") else {
            guard versionsUntil == nil else {
                throw CLIError(
                    """
                    \(destination) is a folder; only a versioned bucket keeps deleted backups. Leave out \
                    --include-deleted and --stored-before
                    """)
            }
            return try BackupCatalog(FolderBackupStore(destination, marker: BackupCatalog.ownerName), keys: keys.all)
        }
        let client = try S3Client(destination, environment: ProcessInfo.processInfo.environment)
        guard let versionsUntil else { return try BackupCatalog(S3BackupStore(client: client), keys: keys.all) }
        return try BackupCatalog(S3PointInTimeView(client: client, cutoff: versionsUntil), keys: keys.all)
    }
}
