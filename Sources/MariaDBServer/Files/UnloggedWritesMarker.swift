import Config
import Foundation
import Platform

/// Records on disk that a leader's server may have committed without its binary log. No export can contain such writes,
/// so the database's files are kept when a copy replaces them. All methods block.
struct UnloggedWritesMarker: Sendable {
    let paths: MariaDBPaths

    private var marker: String { paths.dataDirectory + "/unlogged-writes" }
    private var keptPrefix: String { paths.files + ".unlogged-" }

    var areSuspected: Bool { FileManager.default.fileExists(atPath: marker) }

    func suspect() throws {
        try DurableFile.write(
            "The database may hold writes that are in no binary log.\n", to: marker)
    }

    func clear() throws { try DurableFile.remove(marker) }

    /// Renames the data directory so that it is never deleted automatically.
    func keepDatabase(at date: Date) throws {
        let stamp = date.formatted(.iso8601).replacingOccurrences(of: ":", with: "")
        try DurableFile.move(paths.files, to: keptPrefix + stamp)
    }

    /// The old data directories that were kept for their unlogged writes, until an administrator removes them.
    func keptDatabases() throws -> [String] {
        let folder = URL(fileURLWithPath: keptPrefix).deletingLastPathComponent().path
        let names = try FileManager.default.names(inDirectory: folder)
        return names.map { "\(folder)/\($0)" }.filter { $0.hasPrefix(keptPrefix) }.sorted()
    }
}
