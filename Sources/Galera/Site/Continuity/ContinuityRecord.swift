import ClusterCore
import Probes

/// What an agent has proved about its site, and needs after a power cut. (Decision 58)
struct ContinuityRecord: Codable, Sendable, Equatable {
    /// The state of a site when it began to follow. All of it was on disk then.
    struct Standby: Codable, Sendable, Equatable {
        /// The site's last own transaction.
        var own: GTIDState
        /// The bridge's baseline. If that moves, the log has a gap.
        var baseline: GTIDState
        /// The membership entry with which the baseline first moved.
        var gap: LSN?
        /// Whether an administrator has written at the site since.
        var hasStrayWrites: Bool = false
        /// The end of the log when the site last returned from a crash.
        var logEndAtCrash: LSN?
    }

    /// Why the site's rows may differ from the log in ways that no binlog shows.
    struct UnprovenState: Codable, Sendable, Equatable {
        var reason: String
        /// Whether the site may hold confirmed writes that no other site has.
        var mayHaveOwnWrites: Bool
    }

    /// A change of the cluster's UUID. It counts until the membership has another UUID than the old one.
    struct UUIDChange: Codable, Sendable, Equatable {
        var old: String
        var new: String
    }

    var uuidChange: UUIDChange?
    /// Nil from a site's promotion until it follows again.
    var standby: Standby?
    /// Whether this agent has ever made the site the primary.
    var hasLed: Bool = false
    /// The log's position when it last did.
    var ledFrom: GTIDState?
    /// By `host:port`.
    var syncPoints: [String: BinlogSyncPoint] = [:]
    /// A moment at which the log had all of the site's writes. It accounts for seqnos that no transaction has.
    var idle: NumberedSeqno?
    /// A seqno that was on the disks of all running nodes. A site below it was restored, and has not just crashed.
    var syncedSeqno: UInt64 = 0
    /// What the site had of the other sites' writes, at ``syncedSeqno`` or earlier.
    var syncedPosition: GTIDState?
    var unproven: UnprovenState?
    /// By GTID domain: the sequence number after which an unproven site may lack transactions, whatever its position says.
    /// A resynchronisation must not take their missing rows for deletions.
    var mayLackAfter: [UInt32: UInt64] = [:]
    /// Set during a replay: the site's last own transaction before it.
    var replayStart: GTIDState?
    /// What the clients of a drill have logged in another site's domain. The nodes' binlogs keep showing these GTIDs.
    var testGTIDs: GTIDState?
    /// True while the agent's log begins after what the site has applied.
    var hasLogGap: Bool?

    private enum CodingKeys: String, CodingKey {
        case uuidChange, standby, hasLed, ledFrom, idle, syncedSeqno, syncedPosition, mayLackAfter, replayStart,
            testGTIDs, hasLogGap
        case syncPoints = "marks"
        case unproven = "doubt"
    }

    var mayHaveUnshippedWrites: Bool { hasLed && standby == nil }

    mutating func mayLack(after sequence: UInt64, in domain: UInt32) {
        mayLackAfter[domain] = min(sequence, mayLackAfter[domain] ?? .max)
    }
}

/// A point at which a node's binlog was in step with the log.
struct BinlogSyncPoint: Codable, Sendable, Equatable {
    /// The newest binlog file that the node is known to have written without a restart since.
    var file: Int
    /// `wsrep_gcomm_uuid` at that time; nil in the sync points of an earlier release.
    var nodeID: String?
    /// The start of the server that wrote ``file``; nil if that is purged.
    var serverStart: BinlogRestart?
    /// The log's GTID sequence number at that point.
    var sequence: UInt64
    /// The node's last one. It is lower if the node has not logged the log's last transaction.
    var nodeSequence: UInt64
    var syncing: GaleraObservation.Syncing

    private enum CodingKeys: String, CodingKey {
        case file, nodeID, sequence, nodeSequence, syncing
        case serverStart = "run"
    }

    init(_ seen: GaleraObservation, at sequence: UInt64) {
        (file, nodeID, serverStart, syncing) = (seen.binlogEnd.file, seen.nodeID, seen.restarts.last, seen.syncing)
        (self.sequence, nodeSequence) = (sequence, min(sequence, seen.lastLogged))
    }

    /// Whether the node's binlogs show each of its restarts since the sync point. A state transfer or a restore
    /// replaces them, and a purge can remove the traces of a crash.
    func describes(_ seen: GaleraObservation) -> Bool {
        if let nodeID, nodeID != seen.nodeID {
            guard seen.oldestBinlogFile <= file, seen.restarts.contains(where: { $0.file > file }) else { return false }
        }
        guard file <= seen.binlogEnd.file, !seen.restarts.contains(where: { $0.file > file && $0.cause == .unknown })
        else { return false }
        guard let start = seen.restarts.last(where: { $0.file <= file }) else { return true }
        return start.file == serverStart?.file && start.state == serverStart?.state
    }

    /// Whether the node has not restarted since the sync point.
    func isCurrent(_ seen: GaleraObservation) -> Bool {
        describes(seen) && seen.restarts.allSatisfy { $0.file <= file }
    }
}

extension GaleraObservation {
    /// The GTID sequence number that the node logged last in its cluster's domain.
    var lastLogged: UInt64 { binlogPosition.sequence(in: domain) }

    /// Whether the node has logged none of its cluster's writes since it crashed. Its recovery may have logged DDL.
    var isUnchangedSinceCrash: Bool {
        restarts.last { $0.cause == .crash }.map(logged(since:))?.allSatisfy { $0.domain != domain } == true
    }

    /// The GTIDs under which `--wsrep-recover` has logged interrupted DDL. It runs without the node's GTID domains.
    var loggedByRecovery: [GTID] {
        zip(restarts, restarts.dropFirst()).compactMap { recovery, next in
            let logged = Set(next.state.gtids).subtracting(recovery.state.gtids)
            guard recovery.cause == .crash, logged.count == 1, let gtid = logged.first else { return nil }
            return gtid.domain == 0 && slavePosition[0] != gtid ? gtid : nil
        }
    }

    /// What the node has logged since a restart, without its local transactions.
    func logged(since restart: BinlogRestart) -> [GTID] {
        Set(binlogState.gtids).subtracting(restart.state.gtids).filter {
            !NodeLocalDomain.isLocal($0.domain, ofAny: [domain])
        }
    }
}

extension GTIDPosition {
    /// 0 if the position lacks the domain.
    func sequence(in domain: UInt32) -> UInt64 { self[domain]?.sequence ?? 0 }
}
