import Foundation
import Platform

/// Moves the files of a server whose data stays on its disk into a folder of their own. Copies of other members' data are made beside
/// them, and neither a mount point nor a folder of root's has a place for that.
package enum OwnDisk {
    // No schema has a folder with a hyphen in its name.
    private static let name = "wolfscale-data"

    /// - Returns: where the files are now.
    package static func moveDown(_ directory: String) throws -> String {
        let files = FileManager.default
        let folder = directory + "/" + name
        let found = try files.contentsOfDirectory(atPath: directory)
        try DurableFile.makeDirectory(folder)
        // That one belongs to the file system.
        for entry in found where entry != "lost+found" {
            try DurableFile.move(directory + "/" + entry, to: folder + "/" + entry)
        }
        return folder
    }

    /// Undoes it; does nothing where nothing was moved.
    package static func moveUp(_ directory: String) throws {
        let files = FileManager.default
        let folder = directory + "/" + name
        guard files.fileExists(atPath: folder) else { return }
        for entry in try files.contentsOfDirectory(atPath: folder) {
            try DurableFile.move(folder + "/" + entry, to: directory + "/" + entry)
        }
        try files.removeItem(atPath: folder)
    }

    /// Whether `folder` is where ``moveDown(_:)`` has put the files of `directory`.
    package static func isFolder(_ folder: String, of directory: String) -> Bool { folder == directory + "/" + name }
}
