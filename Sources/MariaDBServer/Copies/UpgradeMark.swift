import Foundation
import Platform
import Probes

/// The file in a data directory in which MariaDB notes the release whose `mariadb-upgrade` has seen to it last.
package enum UpgradeMark {
    /// MariaDB 11 has given it another name, and still reads the old one.
    private static let names = ["mysql_upgrade_info", "mariadb_upgrade_info"]

    /// Nil when there is no such file, as in a copy that `mariadb-backup` made.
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
