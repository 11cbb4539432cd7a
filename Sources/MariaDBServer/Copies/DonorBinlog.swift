import ClusterCore
import Foundation
import MariaDBClient
import ReplicatedLog

/// Finds how far a follower's binary log reached when its copy ended. (I10, I16)
///
/// A replica records the position of an XA or DDL statement in a separate commit, which `mariadb-backup` may block. The
/// copy then holds a statement that its `gtid_slave_pos` lacks, and would apply it twice. The GTID that the tool reports
/// lags in the same way, but its file and offset do not.
package struct DonorBinlog: Sendable {
    let server: SQLConfiguration
    let log: Log

    /// The GTID position of the binlog offset in `output`, the log file of `mariadb-backup`. Nil if the server cannot
    /// tell, as when the binlog has an event larger than `max_allowed_packet`. Blocks.
    func position(reportedIn output: String) throws -> GTIDPosition? {
        let text = String(
            decoding: FileManager.default.contents(atPath: output)?.suffix(64 << 10) ?? Data(), as: UTF8.self)
        guard let place = text.firstMatch(of: /binlog position: filename '([^']+)', position '([0-9]+)'/) else {
            return nil
        }
        var login = server
        // BINLOG_GTID_POS scans the binlog file from its start, which can be slow.
        login.readTimeout = .seconds(300)
        let session = try SQLSession(login)
        defer { session.close() }
        let answer = try session.execute("SELECT BINLOG_GTID_POS(?, \(place.2))", [.string(String(place.1))]).scalar
        // Keep only GTIDs that are in the replicated log: a follower also logs local statements, such as ANALYZE TABLE.
        return try answer.flatMap { GTIDPosition($0) }.map { GTIDPosition(try $0.gtids.filter(log.contains)) }
    }
}
