import NIOCore

/// Builds a binary log file from transactions, in the format that mariadb-binlog reads.
public enum BinlogFile {
    private static let magic: [UInt8] = [0xFE, 0x62, 0x69, 0x6E]

    /// - Parameter transactions: The events of each transaction, with checksums.
    public static func bytes(of transactions: [ByteBuffer]) -> ByteBuffer {
        var file = ByteBuffer(bytes: magic)
        let format = ArtificialEvents(serverID: 0, serverVersion: "10.11.0-MariaDB").formatDescription()
        file.writeImmutableBuffer(format)
        for events in transactions { file.writeImmutableBuffer(events) }
        return file
    }
}
