/// Estimates how long a transfer will still take, from its average rate so far.
public enum TransferEstimate {
    /// Below this, the time is mostly that of setting the transfer up.
    private static let sampleBytesMin: UInt64 = 1 << 20

    /// Nil until the rate can be judged, and once the estimated total is reached.
    public static func secondsLeft(doneBytes: UInt64, totalBytes: UInt64, elapsed: Duration) -> Int? {
        guard doneBytes >= sampleBytesMin, doneBytes < totalBytes else { return nil }
        let seconds: Double = elapsed / .seconds(1) * Double(totalBytes - doneBytes) / Double(doneBytes)
        return Int(min(seconds, Double(Int32.max)).rounded(.up))
    }

    /// The end of a progress line, such as `, about 2 h 5 min left`; empty without an estimate.
    public static func suffix(_ secondsLeft: Int?) -> String {
        guard let seconds = secondsLeft else { return "" }
        let minutes: Int = (seconds + 30) / 60
        let time: String =
            seconds < 90 ? "\(seconds) s" : minutes < 90 ? "\(minutes) min" : "\(minutes / 60) h \(minutes % 60) min"
        return ", about \(time) left"
    }
}
