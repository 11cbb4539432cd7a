import ClusterCore
import MariaDBWire
import Statements

/// What a standby site must have before the client gets the end of a response.
enum RemoteWaitTarget: Equatable {
    case commit(GTID)
    /// Everything that the primary's node has committed, because the command's last GTID is unknown.
    case nodePosition
}

/// Decides which commands wait under `SET @wolfscale_durability = 'remote'`. (Decision 48)
extension ProxySessionMachine {
    /// Whether the response in flight may confirm a commit that needs remote durability.
    var mayNeedRemoteWait: Bool {
        settings.durability == .remote && current?.role == .leader && current?.command != MySQLCommandCode.prepare
    }

    /// Updates ``InFlightClientCommand/remoteWait`` from an OK or EOF packet.
    ///
    /// A missing GTID does not prove that nothing was committed. EOF packets carry none, and Galera reports none for a
    /// transaction that it replayed after a conflict.
    mutating func trackRemoteWait(_ status: OKOrEOFPacket, wasInTransaction: Bool) {
        guard let request = current else { return }
        let summary = request.summary
        if let commit = reads.unpublishedCommit {
            let isOnlyCommit = request.remoteWait == nil && (summary.verb == .atomicWrite || summary.verb == .commit)
            current?.remoteWait = commit.gtid.flatMap { isOnlyCommit ? .commit($0) : nil } ?? .nodePosition
            return
        }
        if summary.verb == .rollback || request.command == MySQLCommandCode.resetConnection { return }
        let mayHaveCommitted =
            status.flags.contains(.inTransaction)
            ? wasInTransaction && summary.effects.contains(.endsTransaction)
            : wasInTransaction || summary.effects.contains(.writes)
        if mayHaveCommitted || summary.verb == .commit { current?.remoteWait = .nodePosition }
    }
}
