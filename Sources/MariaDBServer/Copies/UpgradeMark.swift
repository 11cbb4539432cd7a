import Foundation
import Platform
import Probes

/// The file in a data directory that records the release whose `mariadb-upgrade` ran last.
package enum UpgradeMark {
    /// MariaDB 11 renamed the upgrade info file, and still reads the old name.
    private static let names = ["mysql_upgrade_info", "mariadb_upgrade_info"]

    /// The recorded release; nil if the file is missing, as in a copy made by `mariadb-backup`.
    package static func read(in directory: String) -> ServerVersion? {
        names.compactMap { name in
            FileManager.default.contents(atPath: "\(directory)/\(name)").flatMap {
                ServerVersion(String(decoding: $0, as: UTF8.self))
            }
        }.max()
    }

    package static func write(_ version: ServerVersion, in directory: String) throws {
        try DurableFile.write("\(version)-MariaDB", to: "\(directory)/\(names[0])")
    }
}
