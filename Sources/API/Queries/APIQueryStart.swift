import ClusterCore
import MariaDBClient

/// How a query makes sure that its snapshot has the writes that it must see.
struct APIQueryStart: Sendable {
    private let required: GTIDPosition
    private let galera: GaleraReadScope?
    private let syncsWithGalera: Bool
    /// The position for which a replica waits with MASTER_GTID_WAIT().
    let replicaPosition: GTIDPosition?

    init(after: GTIDPosition, waits: Bool, isFresh: Bool, _ targets: APIReadTargets) {
        galera = targets.galera
        required = galera?.restrict(after) ?? after
        replicaPosition = waits && !required.isEmpty ? required : nil
        // Another node of the primary site may have taken the write.
        syncsWithGalera = targets.leads && (isFresh || !after.isEmpty)
    }

    /// Assignments to append to the query's SET SESSION.
    var settings: SQL { galera == nil ? "" : ", wsrep_sync_wait = \(syncsWithGalera ? "1" : "DEFAULT")" }

    /// The position that the query reports.
    func position(binlog: GTIDPosition?, replicated: GTIDPosition?) -> GTIDPosition {
        var position = binlog ?? GTIDPosition()
        guard let galera else { return position }
        // After a state transfer or a reload, a node's binlog can lack the other sites' domains.
        if let replicated { position.advance(to: replicated) }
        return galera.restrict(position)
    }

    /// Whether the query asks for a transaction that will never arrive.
    func isMissing(from position: GTIDPosition) -> Bool { replicaPosition == nil && !position.covers(required) }
}
