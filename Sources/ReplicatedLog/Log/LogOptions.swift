import Glibc

extension Log {
    /// How the log uses disk and memory.
    public struct Options: Sendable {
        /// The size at which the log rolls to a new segment. Only a single larger batch can exceed it.
        public var segmentBytesMax = 64 << 20
        /// Whether writes are synced. Disable only in tests and benchmarks: nothing then survives a power loss.
        public var fsync = true
        /// Whether to preallocate each segment, so that a full disk is detected at its creation and not during a
        /// commit.
        public var reservesSpace = true
        /// How many zeros to write ahead of the batches whenever a write extends the used part of a segment. Syncs
        /// within that region then need no file system journal commit.
        public var zeroAheadBytes = 256 << 10
        /// How much memory recently appended batches may use beyond those that are not durable yet.
        public var cacheBytesMax = 16 << 20
        /// How many bytes may wait for the disk before ``Log/append(_:)`` refuses.
        public var queueBytesMax = 64 << 20
        /// The most bytes that one group commit syncs, which bounds latency under load.
        public var groupBytesMax = 16 << 20
        /// The distance in bytes between points of a segment's sparse index.
        public var indexIntervalBytes = 256 << 10
        /// How many segments are kept open for reading.
        public var openFilesMax = 16
        /// Encrypts the transactions in segment files; nil stores them unencrypted.
        public var cipher: LogCipher?
        /// The clock, in milliseconds since 1970.
        public var nowMs: @Sendable () -> UInt64 = {
            var now = timespec()
            clock_gettime(CLOCK_REALTIME, &now)
            return UInt64(max(0, now.tv_sec)) * 1_000 + UInt64(now.tv_nsec) / 1_000_000
        }
        var nowSeconds: UInt64 { nowMs() / 1_000 }

        public init() {}
    }
}
