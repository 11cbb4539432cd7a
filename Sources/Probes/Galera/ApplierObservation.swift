/// The settings and counters that tell how fast a node can apply a replica channel.
public struct ApplierObservation: Sendable, Hashable {
    /// Why batches cannot run in parallel on a node, whatever its `slave_parallel_threads`.
    public enum Obstacle: Sendable, Hashable {
        /// A Galera node's parallel applier can stop or hang when it has to repeat a transaction (MDEV-35465).
        case release(fix: ServerVersion)
        /// `slave_parallel_mode` is neither optimistic nor aggressive.
        case mode
        /// `slave_transaction_retries` is 0.
        case noRetries
    }

    /// `slave_parallel_threads`
    public var threads: Int = 0
    /// `slave_domain_parallel_threads`; 0 for no limit.
    public var domainThreads: Int = 0
    /// `wsrep_slave_threads`, which apply the write sets of other nodes.
    public var galeraThreads: Int = 1
    public var obstacle: Obstacle?
    /// `Innodb_buffer_pool_reads` and `Innodb_buffer_pool_pages_lru_freed`; 0 on a node without ``usableThreads``.
    public var pageReads: UInt64 = 0
    public var evictedPages: UInt64 = 0
    /// How many transactions or batches the bridge's channel has begun, and how often it has repeated one.
    public var groups: UInt64 = 0
    public var retriedGroups: UInt64 = 0

    public init() {}

    /// How many batches the node can apply at once; 0 if it applies them one after the other.
    public var usableThreads: Int {
        let count: Int = domainThreads > 0 ? min(threads, domainThreads) : threads
        return obstacle == nil && count > 1 ? count : 0
    }
}
