/// Where backups are kept: named objects, each written as a whole. Calls wait for the disk or the network.
protocol BackupStore: Sendable {
    /// Durable on return. Replaces an object of that name.
    func put(_ name: String, _ bytes: [UInt8]) throws
    func get(_ name: String) throws -> [UInt8]
    /// The names that begin with `prefix`, in order.
    func list(_ prefix: String) throws -> [String]
    func has(_ name: String) throws -> Bool
    /// An object that is not there counts as deleted.
    func delete(_ name: String) throws
    /// Removes what writers that were killed have left.
    func removeUnfinished() throws
}

extension BackupStore {
    func has(_ name: String) throws -> Bool { try list(name).contains(name) }
    func removeUnfinished() throws {}
}

/// Why a backup or a restore failed, in a sentence that says what to do.
struct BackupError: Error, CustomStringConvertible, Equatable {
    var description: String
    init(_ description: String) { self.description = description }
}
