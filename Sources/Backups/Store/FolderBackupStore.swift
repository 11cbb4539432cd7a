import Foundation
import Platform

/// Stores backups in a folder, usually a network mount. Nothing is written to the mount point while it is unmounted.
struct FolderBackupStore: BackupStore {
    let folder: String
    private let marker: String?

    /// - Parameter marker: The first object written. Other writes fail without it, which detects an unmounted disk.
    init(_ folder: String, marker: String? = nil) {
        self.folder = folder
        self.marker = marker
    }

    private func requireFolder() throws(BackupError) {
        guard FileManager.default.fileExists(atPath: folder) else {
            throw BackupError(
                "\(folder) does not exist. Is its disk mounted? If the folder is new, run `wolfscale backup now`, which makes it"
            )
        }
    }

    func put(_ name: String, _ bytes: [UInt8]) throws {
        try requireFolder()
        if let marker, name != marker, !FileManager.default.fileExists(atPath: folder + "/" + marker) {
            throw BackupError("\(folder) no longer has the file `\(marker)`. Is its disk mounted?")
        }
        let path = folder + "/" + name
        do {
            // Commands such as `backup check` run as root, and the agent must be able to read what they store.
            try DurableFile.makeDirectoryInheritingOwner(DurableFile.parent(of: path))
            try DurableFile.write(bytes, to: path)
            DurableFile.giveToOwnerOfFolder(path)
        } catch { throw BackupError("cannot write a backup: \(error)") }
    }

    func get(_ name: String) throws -> [UInt8] {
        do { return [UInt8](try Data(contentsOf: URL(fileURLWithPath: folder + "/" + name))) } catch {
            throw failure("read", name, access(folder + "/" + name, R_OK) == 0 ? EIO : errno)
        }
    }

    func get(_ name: String, firstBytes: Int) throws -> [UInt8] {
        guard let file = FileHandle(forReadingAtPath: folder + "/" + name) else { throw failure("read", name) }
        defer { try? file.close() }
        return Array(try file.read(upToCount: firstBytes) ?? Data())
    }

    func list(_ prefix: String) throws -> [String] {
        try requireFolder()
        // Only the folder that the prefix names is searched.
        let start = prefix.lastIndex(of: "/").map { String(prefix[...$0]) } ?? ""
        return try files(below: start).filter { $0.hasPrefix(prefix) && !$0.hasSuffix(".new") }.sorted()
    }

    /// `FileManager` skips what it cannot read, which would look like missing backups.
    private func files(below directory: String) throws(BackupError) -> [String] {
        guard let stream = opendir(folder + "/" + directory) else {
            guard errno == ENOENT else { throw failure("list", directory) }
            return []
        }
        defer { closedir(stream) }
        var names: [String] = []
        while true {
            errno = 0
            guard let entry = readdir(stream) else {
                guard errno == 0 else { throw failure("list", directory) }
                return names
            }
            let name = withUnsafeBytes(of: &entry.pointee.d_name) {
                String(decoding: $0.prefix { $0 != 0 }, as: UTF8.self)
            }
            guard !name.hasPrefix("."), let kind = try kind(of: directory + name) else { continue }
            names += kind == S_IFDIR ? try files(below: directory + name + "/") : [directory + name]
        }
    }

    func has(_ name: String) throws -> Bool {
        try requireFolder()
        return try kind(of: name) != nil
    }

    /// The file type; nil only if the file certainly does not exist.
    private func kind(of name: String) throws(BackupError) -> mode_t? {
        if let status = FileStatus(folder + "/" + name) { return status.type }
        guard errno == ENOENT else { throw failure("read", name) }
        return nil
    }

    private func failure(_ verb: String, _ name: String, _ code: CInt = errno) -> BackupError {
        BackupError(
            """
            cannot \(verb) \(folder)/\(name): \(String(cString: strerror(code))). Check that the folder's disk is \
            mounted, and that the agent's user owns the files in it
            """)
    }

    func delete(_ name: String) throws {
        let path = folder + "/" + name
        guard unlink(path) == 0 || errno == ENOENT else { throw failure("delete", name) }
        // Removes the parent folder if it is empty.
        rmdir(DurableFile.parent(of: path))
    }

    /// The age at which a temporary file counts as abandoned. Writing an object takes minutes at most.
    private static let unfinishedSecondsMax: TimeInterval = 3_600

    func removeUnfinished() throws {
        try requireFolder()
        let files = FileManager.default
        for name in files.enumerator(atPath: folder)?.compactMap({ $0 as? String }) ?? [] where name.hasSuffix(".new") {
            // Another member may have renamed the file since it was listed.
            guard let modified = try? files.attributesOfItem(atPath: folder + "/" + name)[.modificationDate] as? Date,
                Date().timeIntervalSince(modified) > Self.unfinishedSecondsMax
            else { continue }
            try delete(name)
        }
    }
}
