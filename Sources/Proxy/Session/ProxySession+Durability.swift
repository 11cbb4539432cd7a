import ClusterCore
import MariaDBClient
import MariaDBWire
import NIOCore

/// Holds back the packet that confirms a commit until a standby site has the transaction.
extension ProxySession {
    /// The proxy's own error number. MariaDB's numbers for a failed commit would make clients repeat the transaction.
    private static let committedLocally: UInt16 = 8007
    /// BINLOG_GTID_POS() fails if the binary log is off, in which case the position lacks the write.
    private static let positionQuery: SQL =
        "SELECT CAST(@@gtid_binlog_pos AS BINARY), BINLOG_GTID_POS('wolfscale',0) LIMIT 1"

    /// Ends the response with `packet` once `target` is confirmed, and otherwise with an error in its place.
    func confirm(_ packet: ByteBuffer, whenRemote target: RemoteWaitTarget, at backend: BackendConnection) {
        activeBackend = nil
        // The command has run, so it must not be retried if its connection is lost during the wait.
        machine.current?.isAnswered = true
        backend.setReading(true)
        switch target {
        case .commit(let gtid): wait(for: GTIDPosition([gtid]), holding: packet, backend)
        case .nodePosition:
            backend.run(.query(Self.positionQuery), shape: .results) { [self] answer in
                guard case .value(let text?) = answer, let position = GTIDPosition(text) else {
                    return release(packet, .unconfirmed(reason: "its GTID is unknown"), backend)
                }
                wait(for: position, holding: packet, backend)
            }
        }
    }

    private func wait(for position: GTIDPosition, holding packet: ByteBuffer, _ backend: BackendConnection) {
        eventLoop.makeFutureWithTask { [policy = worker.shared.durability] in
            await policy?.confirm(position) ?? .unconfirmed(reason: Durability.remoteRequirement)
        }.assumeIsolated().whenSuccess { [self] in release(packet, $0, backend) }
    }

    private func release(_ packet: ByteBuffer, _ result: RemoteConfirmation, _ backend: BackendConnection) {
        guard machine.phase == .ready else { return }
        guard case .unconfirmed(let reason) = result else { return complete(with: packet, from: backend) }
        let error = MySQLErrorPacket(
            code: Self.committedLocally, sqlState: "HY000",
            message: "The transaction is committed at the primary site, but no other site has confirmed it: \(reason). "
                + "Do not repeat it; COMMIT waits again")
        let sequence: UInt8 = packet.getInteger(at: packet.readerIndex + 3) ?? 1
        complete(with: error.payload.framed(sequence: sequence), from: backend)
    }
}
