import ClusterCore
import Config
import Foundation
import Platform

/// What the recovery from a power cut needs to know about a server that skipped syncs.
struct DurabilityCheckpoint: Codable, Equatable, Sendable {
    var role: DurabilityMachine.Role
    /// The database has durably stored the log through this entry.
    var lsn: LSN
    /// Nil on a replica, whose `gtid_slave_pos` is committed with its rows.
    var binlog: BinlogEnd?
    /// A checksum of what statements change ahead of InnoDB's position: definitions, accounts and XA branches.
    var fingerprint: UInt64

    /// Where the transactions through ``lsn`` end in the primary's binlog.
    struct BinlogEnd: Codable, Equatable, Sendable {
        /// The log's entries of this term came from that binlog.
        var term: Term
        var file: String
        var offset: UInt64

        var position: SourceBinlogPosition { SourceBinlogPosition(file: file, offset: offset) }
    }
}

/// Records on disk that a server may have commits in the page cache only. All methods block.
///
/// The file is written before the server skips its first sync, and deleted after the agent has synced its logs. If it
/// exists and no server runs, the agent assumes that the page cache was lost. It is in the server's data directory, so
/// that a copy replaces it.
struct DurabilityCheckpointFile: Sendable {
    let paths: MariaDBPaths
    private var unsynced: String { paths.data + "/wolfscale-unsynced" }
    private var powerLost: String { paths.data + "/wolfscale-power-lost" }

    var exists: Bool { FileStatus(unsynced) != nil }

    func write(_ checkpoint: DurabilityCheckpoint) throws {
        try DurableFile.write(Array(try JSONEncoder().encode(checkpoint)), to: unsynced)
    }

    func remove() throws { try DurableFile.remove(unsynced) }

    // MARK: After a power cut

    /// Whether the recovery from a power cut has begun, and is not complete.
    var isRecovering: Bool { FileStatus(powerLost) != nil }

    /// Call this while no server runs.
    func beginRecoveryIfUnsynced() throws { if exists { try DurableFile.move(unsynced, to: powerLost) } }

    /// The last checkpoint before the power cut; nil if it is unreadable.
    func readForRecovery() -> DurabilityCheckpoint? {
        FileManager.default.contents(atPath: powerLost).flatMap {
            try? JSONDecoder().decode(DurabilityCheckpoint.self, from: $0)
        }
    }

    func endRecovery() throws { try DurableFile.remove(powerLost) }
}
