/// Which of the two gives a new member its data sooner.
enum CopyOrLog {
    /// What a copy costs however little there is: it has the server's own files, and is prepared at the end.
    private static let copyBytesMin: UInt64 = 300 << 20

    /// Files are copied about twice as quickly as the log is applied.
    static func isCopyQuicker(logBytes: UInt64, dataBytes: UInt64) -> Bool {
        logBytes > copyBytesMin + dataBytes / 2
    }
}
