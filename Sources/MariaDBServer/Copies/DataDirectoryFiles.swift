import Foundation
import Glibc
import Platform
import Probes

/// Lists tables from the files of a data directory. That is much faster than asking the server, which opens each table.
struct DatadirTableLister {
    /// The non-InnoDB application tables, with the inode and modification time of their `.frm` files. Only InnoDB is
    /// copied consistently: another table that is created or dropped during a copy may be incomplete in it.
    private(set) var outsideInnoDB: [String: String] = [:]
    /// Tables that should have a data file, and have none.
    private(set) var withoutData: Set<String> = []

    private static let dataEndings: Set<String> = ["ibd", "MYD", "MYI", "MAD", "MAI", "MRG", "CSV"]
    private static let serverSchemas: Set<String> = ["mysql", "sys", "performance_schema"]

    init(in directory: String) {
        for schema in Self.names(in: directory) {
            var defined: Set<String> = []
            var filled: Set<String> = []
            // MariaDB escapes `.` and `#` in table names. In a file name, `#` starts a partition suffix, or marks a
            // temporary table.
            for file in Self.names(in: directory + "/" + schema) where !file.hasPrefix("#") {
                let table = "\(schema)/\(file.prefix { $0 != "." && $0 != "#" })"
                let ending = file.split(separator: ".").last.map(String.init) ?? ""
                if ending == "frm" { defined.insert(table) }
                guard Self.dataEndings.contains(ending) else { continue }
                filled.insert(table)
                if ending != "ibd", !Self.serverSchemas.contains(schema) {
                    outsideInnoDB[table] = outsideInnoDB[table] ?? Self.version(of: "\(directory)/\(table).frm")
                }
            }
            for table in defined.subtracting(filled) where Self.needsData("\(directory)/\(table).frm") {
                withoutData.insert(table)
            }
        }
    }

    /// The entries of a directory; empty if the path is a file, or has been deleted.
    private static func names(in folder: String) -> [String] {
        do { return try FileManager.default.contentsOfDirectory(atPath: folder) } catch { return [] }
    }

    private static func version(of definition: String) -> String? {
        var status = stat()
        guard stat(definition, &status) == 0 else { return nil }
        return "\(status.st_ino) \(status.st_mtim.tv_sec) \(status.st_mtim.tv_nsec)"
    }

    /// Whether the engine in a `.frm` file keeps its rows in a data file. Views and some engines do not.
    private static func needsData(_ definition: String) -> Bool {
        let (myISAM, innoDB, aria): (UInt8, UInt8, UInt8) = (9, 12, 42)
        guard let file = FileHandle(forReadingAtPath: definition) else { return false }
        do {
            defer { file.closeFile() }
            let header = [UInt8](try file.read(upToCount: 4) ?? Data())
            return header.count == 4 && header[0] == 0xfe && [myISAM, innoDB, aria].contains(header[3])
        } catch { return false }
    }
}

/// The file in a data directory that records the release whose `mariadb-upgrade` ran last.
package enum UpgradeInfoFile {
    /// MariaDB 11 renamed the upgrade info file, and still reads the old name.
    private static let names = ["mysql_upgrade_info", "mariadb_upgrade_info"]

    /// The recorded release; nil if the file is missing, as in a copy made by `mariadb-backup`.
    package static func read(in directory: String) -> ServerVersion? {
        names.compactMap { FileManager.default.text(atPath: "\(directory)/\($0)") }.compactMap { ServerVersion($0) }
            .max()
    }

    package static func write(_ version: ServerVersion, in directory: String) throws {
        try DurableFile.write("\(version)-MariaDB", to: "\(directory)/\(names[0])")
    }
}
