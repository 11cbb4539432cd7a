import MariaDBClient

/// Servers whose tables exceed the buffer pool, on a disk that takes 1 ms for each page.
public enum ColdData {
    /// The pages are a tenth full, so that few rows fill many of them.
    ///
    /// On two cores, four purge threads that wait for a free page occupy InnoDB's whole thread pool. The writes that
    /// would free one then stall for seconds.
    public static func serverOptions(poolMB: Int = 64) -> [String] {
        [
            "innodb_buffer_pool_size=\(poolMB)M", "innodb_fill_factor=10", "innodb_use_native_aio=0",
            "innodb_doublewrite=0", "innodb_buffer_pool_load_at_startup=0", "innodb_lru_scan_depth=128",
            "innodb_old_blocks_pct=80", "innodb_read_io_threads=16", "innodb_purge_threads=2",
        ]
    }

    /// Delays the page reads of all servers that the lab starts from now on.
    public static func slowDownDisks(in folder: String) throws {
        try PageReadDelay.install(microseconds: 1_000, in: folder)
    }

    /// Rebuilds tables, because only that applies `innodb_fill_factor`. With the default threshold, each deletion would
    /// merge such empty pages, and the tables would soon fit into memory.
    public static func spread(_ tables: [String], _ session: SQLSession) throws {
        for table in tables { try session.query("ALTER TABLE \(table) COMMENT 'MERGE_THRESHOLD=1', FORCE") }
    }
}

extension LabNode {
    /// The environment of an agent that does not prefetch.
    public static let withoutPrefetch = ["WOLFSCALE_REPLICATION_PREFETCH_CONNECTIONS": "0"]

    /// The values of a prefetch metric, such as `pages_read_total`, for each server.
    public func prefetchMetric(_ name: String) throws -> [Double] {
        try PrometheusText.parse(String(decoding: http("GET", "/metrics").body, as: UTF8.self))
            .samples("wolfscale_prefetch_" + name).map(\.value)
    }
}
