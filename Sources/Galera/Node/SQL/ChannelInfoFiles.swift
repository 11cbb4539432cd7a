import DataTransfer
import MariaDBClient
import Probes

/// Makes a replica channel's `master-NAME.info` and `relay-log-NAME.info` survive a power cut.
///
/// MariaDB refuses to start if the first file is empty, or if the second one names a relay log that has been purged.
/// By default, it syncs only every 10,000th write of each.
enum ChannelInfoFiles {
    /// Runs `body` while the server syncs every write of these files.
    ///
    /// A channel by GTID writes them only when it starts, stops or changes its relay log, so the settings stay. They
    /// are restored only beside a channel by file and position, which would otherwise sync for every event.
    static func syncing(_ session: SQLSession, _ body: () throws(SQLError) -> Void) throws(SQLError) {
        let sync: SQL = "SET GLOBAL sync_master_info = 1, GLOBAL sync_relay_log_info = 1"
        let channels: [[String: String]] = try session.queryChannels("SHOW ALL SLAVES STATUS").dictionaries
        if channels.allSatisfy({ NativeChannel($0).usesGTID }) {
            try session.query(sync)
            return try body()
        }
        try session.query("SET @master_period = @@sync_master_info, @relay_period = @@sync_relay_log_info")
        try session.between(
            sync, and: "SET GLOBAL sync_master_info = @master_period, GLOBAL sync_relay_log_info = @relay_period", body)
    }
}
