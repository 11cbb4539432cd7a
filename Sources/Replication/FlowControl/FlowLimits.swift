/// Whether the disk is too full to go on. That is said early, so that no write ever meets a full disk, and taken back when there is
/// clearly more room.
struct DiskSpaceLimit: Sendable, Equatable {
    /// Bytes that must stay free.
    let reserveBytes: UInt64
    private(set) var isReached = false

    init(reserveBytes: UInt64) { self.reserveBytes = reserveBytes }

    /// - Parameter segmentBytes: What the log reserves at once.
    /// - Parameter windowBytes: What may still come after the limit is reached.
    init(segmentBytes: Int, windowBytes: Int) {
        self.init(reserveBytes: UInt64(segmentBytes) + UInt64(windowBytes) + Self.marginBytes)
    }

    /// For the state store, and for whoever else writes to that disk.
    static let marginBytes: UInt64 = 64 << 20

    mutating func update(availableBytes: UInt64) {
        isReached = availableBytes < (isReached ? reserveBytes + reserveBytes / 4 : reserveBytes)
    }
}

/// Whether the leader waits for appliers: `replication.max_apply_lag_mb` and `replication.max_apply_lag_seconds`, of which
/// 0 switches one off.
struct ApplyLagLimit: Sendable, Equatable {
    struct Lag: Sendable, Equatable {
        var member: String
        var bytes: UInt64
        var seconds: Double
    }

    let bytesMax: UInt64
    let secondsMax: Double
    /// The member that commits wait for; nil while they wait for none.
    private(set) var slowest: Lag?

    init(maxMB: Int, maxSeconds: Int) {
        bytesMax = UInt64(maxMB) << 20
        secondsMax = Double(maxSeconds)
    }

    var isOff: Bool { bytesMax == 0 && secondsMax == 0 }

    /// Commits go on when the slowest is back within nine tenths of the bound.
    mutating func update(_ lags: [Lag]) {
        let share = slowest == nil ? 1 : 0.9
        slowest = lags.filter { exceeds($0, share: share) }.max { $0.bytes < $1.bytes }
    }

    private func exceeds(_ lag: Lag, share: Double) -> Bool {
        (bytesMax > 0 && Double(lag.bytes) > share * Double(bytesMax))
            || (secondsMax > 0 && lag.seconds > share * secondsMax)
    }
}
