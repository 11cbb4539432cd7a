import MariaDBClient

/// The table `big`, for measurements with much data. Half of it can be compressed.
public enum BigTable {
    /// - Parameter rowBytes: up to 2,000, or a multiple of that.
    public static func fill(_ session: SQLSession, gigabytes: Double, rowBytes: Int = 10_000) throws {
        try session.query("CREATE TABLE big (id INT PRIMARY KEY, v MEDIUMBLOB)")
        let (rows, step, half) = (Int(gigabytes * 1_000_000_000) / rowBytes, 20_000_000 / rowBytes, rowBytes / 2)
        let random = Array(repeating: "RANDOM_BYTES(\(min(half, 1_000)))", count: max(1, half / 1_000))
        for first in stride(from: 1, through: rows, by: step) {
            try session.query(
                """
                INSERT INTO big SELECT seq, CONCAT(\(random.joined(separator: ", ")), REPEAT('x', \(half))) \
                FROM seq_\(first)_to_\(min(rows, first + step - 1))
                """)
            if first / step % 50 == 49 { Lab.tell("\((first + step) * rowBytes / 1_000_000) MB") }
        }
    }
}
