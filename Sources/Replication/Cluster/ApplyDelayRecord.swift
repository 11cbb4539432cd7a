import ClusterCore
import Foundation
import Platform

/// What an administrator has ordered a delayed member to do.
///
/// It has a file of its own, because the agent resets a damaged ``NodeStateStore``, and that must not end a hold.
package enum ApplyDelayRecord: Codable, Equatable, Sendable {
    case scheduled
    /// Nothing after `through` is sent to the database.
    case held(through: RaftLogPosition, since: Date)
    case suspended(since: Date)

    package static func path(in dataDirectory: String) -> String { dataDirectory + "/state/delay.json" }

    /// Blocks. A member without the file follows its schedule.
    package static func read(in dataDirectory: String) throws -> ApplyDelayRecord {
        let path: String = path(in: dataDirectory)
        if access(path, F_OK) != 0, errno == ENOENT || errno == ENOTDIR { return .scheduled }
        return try JSONDecoder().decode(Self.self, from: Data(contentsOf: URL(filePath: path)))
    }

    /// Blocks until the record is on disk. (I20)
    package func write(in dataDirectory: String) throws {
        let path: String = Self.path(in: dataDirectory)
        try DurableFile.makeDirectory(DurableFile.parent(of: path))
        try DurableFile.write([UInt8](JSONEncoder().encode(self)), to: path)
    }
}
