import ClusterCore
import Foundation
import Platform

/// What `mariadb-backup` has recorded about a copy.
package struct BackupInfoFiles {
    private let files: [String: String]

    /// - Parameter files: As in ``MBStreamInfoReader/files``.
    package init(_ files: [String: String]) { self.files = files }

    package init(in directory: String) {
        var files: [String: String] = [:]
        for name in ["binlog_info", "galera_info", "checkpoints", "info"] {
            files[name] =
                MBStreamInfoReader.prefixes.compactMap { FileManager.default.text(atPath: "\(directory)/\($0)\(name)") }
                .first
        }
        files["donor"] = FileManager.default.text(atPath: directory + "/donor_galera_info")
        self.files = files
    }

    /// Whether this is a whole, full backup.
    package var isFullBackup: Bool {
        files["checkpoints"]?.contains("= incremental") == false && files["info"]?.contains("partial = Y") == false
    }

    /// The release of the server that was copied.
    package var serverVersion: String? { files["info"]?.firstMatch(of: /server_version = (\S+)/).map { String($0.1) } }

    /// The name of the binlog file that was current.
    package var binlogFile: String? { fields("binlog_info").first.map(String.init) }

    /// Nil if the server had no binlog. The GTIDs of several domains may span lines.
    package var binlogPosition: GTIDPosition? {
        files["binlog_info"] == nil ? nil : GTIDPosition(fields("binlog_info").dropFirst(2).joined())
    }

    /// The Galera cluster's UUID and seqno. Once the copy is prepared, they are those of its last commit in InnoDB.
    package var galeraPosition: (stateID: String, seqno: UInt64)? {
        guard let (stateID, seqno) = fields("galera_info").first.flatMap({ String($0).cut(at: ":") }) else {
            return nil
        }
        return UInt64(seqno).map { (stateID, $0) }
    }

    /// The Galera cluster's GTID domain. `--prepare` can overwrite it with 0 in `galera_info`, but not in this file.
    package var galeraDomain: UInt32? { fields("donor").dropFirst().first.flatMap { UInt32($0) } }

    private func fields(_ name: String) -> [Substring] { files[name]?.split(whereSeparator: \.isWhitespace) ?? [] }
}
