import CDispatch
import CLinux
import DataTransfer
import Foundation
import Glibc
import Platform
import Synchronization

/// The files of schemas and tables that MariaDB writes without a sync: `db.opt`, a partitioned table's `.par`, and
/// those of engines other than InnoDB. After a power cut they may be empty. (I20)
package final class UnsyncedSchemaFiles: Sendable {
    let dataDirectory: String
    /// Files that changed before this time, in nanoseconds since 1970, are on disk.
    private let syncedBefore = Mutex<Int64>(0)

    init(in dataDirectory: String) { self.dataDirectory = dataDirectory }

    /// Syncs what DDL statements have written since the last call. Only changed schemas are listed. Blocks.
    func sync() throws {
        try syncedBefore.withLock { since in
            let now = Self.now
            // If the system clock was set back, timestamps are unreliable, so sync every file.
            if now < since { since = 0 }
            func isNew(_ path: String) -> Bool { Self.changeTime(of: path) >= since }

            for schema in try schemas() {
                let folder = "\(dataDirectory)/\(schema)"
                // ALTER DATABASE rewrites its file in place.
                let paths = isNew(folder) ? unsyncedFiles(in: folder) + [folder] : [folder + "/db.opt"]
                for path in paths where isNew(path) {
                    do { try DurableFile.sync(path) } catch {
                        // Ignore a file that was just dropped, or is unreadable and so not the server's.
                        if access(path, R_OK) == 0 { throw error }
                    }
                }
            }
            if isNew(dataDirectory) { try DurableFile.sync(dataDirectory) }
            since = now
        }
    }

    /// The files that a power cut has emptied, and the databases of which a crash has left only the directory. The server
    /// must not be running DDL statements. Blocks.
    func findDamage() throws -> [CorruptTableOrFile] {
        try schemas().flatMap { schema in
            // A replica would take the directory for a database that exists, and ignore CREATE DATABASE.
            if Self.names(in: "\(dataDirectory)/\(schema)") == [] {
                let file = schema + "/db.opt"
                return [CorruptTableOrFile(file: file, reason: "the file \(file) is missing, as after a crash")]
            }
            let files = unsyncedFiles(in: "\(dataDirectory)/\(schema)").filter(Self.isDefinition)
            return files.filter(Self.isBlank).map { path in
                let file = String(path.dropFirst(dataDirectory.count + 1))
                return CorruptTableOrFile(file: file, reason: "the file \(file) is empty, as after a power cut")
            }
        }
    }

    /// Removes the `.par` files that have no `.frm` file, and returns their paths within the data directory. DDL recovery
    /// leaves them behind, and `DROP DATABASE` then fails. The server must have started, and not be running DDL
    /// statements. Blocks.
    func removeLeftoverPartitionFiles() throws -> [String] {
        let leftovers = try schemas().flatMap { schema in
            let names = Set(Self.names(in: "\(dataDirectory)/\(schema)") ?? [])
            return names.filter { $0.hasSuffix(".par") && !names.contains($0.dropLast("par".count) + "frm") }
                .map { "\(schema)/\($0)" }
        }
        for file in leftovers { try DurableFile.remove("\(dataDirectory)/\(file)") }
        return leftovers
    }

    /// Reports a `.frm` file that does not begin like a table or view definition. The daily verification finds damage
    /// further in. Blocks.
    func damage(ofDefinition file: String) -> CorruptTableOrFile? {
        let path: String = "\(dataDirectory)/\(file)"
        // The name comes from the error log, so it may be anything.
        guard !file.contains(".."), !file.contains("\0"), let bytes = FileManager.default.contents(atPath: path),
            !bytes.starts(with: [0xFE, 0x01]), !bytes.starts(with: "TYPE=".utf8)
        else { return nil }
        // The file of a table that is being created is empty for a moment.
        if bytes.isEmpty, !(0..<Self.now - 10_000_000_000).contains(Self.changeTime(of: path)) { return nil }
        return CorruptTableOrFile(file: file, reason: "the file \(file) holds no table definition")
    }

    /// A file that shows a change of partitions or of a database, an interrupted DROP, or a TRUNCATE TABLE, after `time`.
    /// Blocks.
    func traceOfUnsafeDDL(after time: Int64) throws -> String? {
        for schema in try schemas() {
            let folder = "\(dataDirectory)/\(schema)"
            if Self.changeTime(of: folder + "/db.opt") > time { return schema + "/db.opt" }
            guard Self.changeTime(of: folder) > time else { continue }
            let names = try FileManager.default.contentsOfDirectory(atPath: folder)
            // DROP DATABASE removes this file first.
            guard names.contains("db.opt") else { return schema + "/db.opt" }
            for name in names where !name.hasPrefix("#sql") {
                // A new `.ibd` file with an old `.frm` indicates TRUNCATE. Other statements recreate both files, and
                // are crash-safe.
                let definition = "\(folder)/\(name.prefix { $0 != "." && $0 != "#" }).frm"
                let isTruncated =
                    name.hasSuffix(".ibd") && wolfscale_birth_time("\(folder)/\(name)") > time
                    && (0...time).contains(wolfscale_birth_time(definition))
                if isTruncated { return "\(schema)/\(name)" }
                guard name.hasSuffix(".par") else { continue }
                if Self.changeTime(of: "\(folder)/\(name)") > time
                    || Self.lacksPartitions(name, in: folder, among: names)
                {
                    return "\(schema)/\(name)"
                }
            }
        }
        return nil
    }

    /// Whether a table has fewer partitions among the files `names` than its `.par` file counts in its third word.
    private static func lacksPartitions(_ parFile: String, in folder: String, among names: [String]) -> Bool {
        guard let bytes = FileManager.default.contents(atPath: "\(folder)/\(parFile)"), bytes.count >= 12 else {
            return false
        }
        let count = UInt32(littleEndian: bytes.withUnsafeBytes { $0.loadUnaligned(fromByteOffset: 8, as: UInt32.self) })
        let prefix = parFile.dropLast(".par".count) + "#P#"
        return Set(names.filter { $0.hasPrefix(prefix) }.map { $0.prefix { $0 != "." } }).count < count
    }

    /// Describes the schemas by their change times. Creating, renaming or deleting a file changes the result. Blocks.
    func describeDirectories() throws -> String {
        try schemas().sorted().map { schema in
            let folder = "\(dataDirectory)/\(schema)"
            return "\(schema) \(Self.changeTime(of: folder)) \(Self.changeTime(of: folder + "/db.opt"))"
        }.joined(separator: "\n")
    }

    /// Describes the files that define schemas, tables, views and triggers. MariaDB replaces such a file to change it,
    /// except for `db.opt`. Unlike ``describeDirectories()``, this survives a crash recovery and a `chown`. Blocks.
    func describeDefinitions() throws -> String {
        try schemas().sorted().flatMap { schema in
            let folder = "\(dataDirectory)/\(schema)"
            let names = try FileManager.default.contentsOfDirectory(atPath: folder).filter { name in
                !name.hasPrefix("#sql") && [".frm", ".par", ".TRG", ".TRN"].contains(where: name.hasSuffix)
            }
            return ["\(schema) \(FileManager.default.text(atPath: folder + "/db.opt") ?? "")"]
                + names.sorted().map { name in
                    var status = stat()
                    return stat("\(folder)/\(name)", &status) == 0 ? "\(name) \(status.st_ino) \(status.st_size)" : name
                }
        }.joined(separator: "\n")
    }

    /// Whether losing this file makes a table or a schema unusable.
    static func isDefinition(_ path: String) -> Bool { path.hasSuffix(".par") || path.hasSuffix("db.opt") }

    /// The clock that files are stamped with, in nanoseconds since 1970.
    static var now: Int64 {
        var time = timespec()
        clock_gettime(CLOCK_REALTIME_COARSE, &time)
        return Int64(time.tv_sec) * 1_000_000_000 + Int64(time.tv_nsec)
    }

    /// The ctime of `path` in nanoseconds; -1 unless it is a regular file or a directory.
    private static func changeTime(of path: String) -> Int64 {
        var status = stat()
        guard stat(path, &status) == 0, [S_IFREG, S_IFDIR].contains(status.st_mode & S_IFMT) else { return -1 }
        return Int64(status.st_ctim.tv_sec) * 1_000_000_000 + Int64(status.st_ctim.tv_nsec)
    }

    /// Some file systems keep the length of a file that was never written, and fill it with zeros.
    private static func isBlank(_ path: String) -> Bool {
        FileManager.default.contents(atPath: path)?.allSatisfy { $0 == 0 } ?? false
    }

    /// The schema directories. Their names never contain a dot, which rules out most other files without a `stat`.
    func schemas() throws -> [String] {
        try FileManager.default.contentsOfDirectory(atPath: dataDirectory).filter { name in
            // The server encodes `#` in a database's name, so `#binlog_cache_files` is a folder of its own.
            !name.contains(".") && !name.hasPrefix("#") && name != "lost+found"
                && FileStatus("\(dataDirectory)/\(name)")?.type == S_IFDIR
        }
    }

    /// Nil for a directory that was just dropped, or is unreadable and so not the server's.
    private static func names(in folder: String) -> [String]? {
        try? FileManager.default.contentsOfDirectory(atPath: folder)
    }

    private func unsyncedFiles(in folder: String) -> [String] {
        let names = Self.names(in: folder) ?? []
        return names.filter { !$0.hasSuffix(".ibd") && !$0.hasSuffix(".frm") && !$0.hasPrefix("#sql") }
            .map { "\(folder)/\($0)" }
    }
}

/// Syncs each `.par` file and `db.opt` as soon as the server has written it, usually while the statement is still
/// running.
///
/// It narrows the time in which a power cut empties such a file to about a millisecond. ``UnsyncedSchemaFiles/sync()`` covers
/// what it misses, as when the host has no inotify watches left.
final class SchemaFileSyncWatcher: Sendable {
    private let isStopped = Atomic(false)

    init(_ files: UnsyncedSchemaFiles) {
        OneShotThread("schema-watch") { self.run(files) }
    }

    func stop() { isStopped.store(true, ordering: .relaxed) }

    private func run(_ files: UnsyncedSchemaFiles) {
        let events = BlockingFileDescriptor(inotify_init1(CInt(IN_CLOEXEC)))
        guard events.number >= 0 else { return }
        defer { events.close() }
        var folders: [CInt: String] = [:]
        func watch(_ schema: String) {
            let folder = "\(files.dataDirectory)/\(schema)"
            folders[inotify_add_watch(events.number, folder, UInt32(IN_CLOSE_WRITE))] = folder
        }
        let top = inotify_add_watch(events.number, files.dataDirectory, UInt32(IN_CREATE))
        for schema in (try? files.schemas()) ?? [] { watch(schema) }

        while !isStopped.load(ordering: .relaxed) {
            guard events.isReadable(within: .seconds(1)) else { continue }
            guard let bytes = try? events.read(upTo: 64 << 10) else { return }
            for (event, name) in Self.parse(bytes) {
                if event.mask & UInt32(IN_IGNORED) != 0 {
                    folders[event.wd] = nil
                } else if event.wd == top, event.mask & UInt32(IN_ISDIR) != 0 {
                    watch(name)
                    try? DurableFile.sync("\(files.dataDirectory)/\(name)/db.opt")
                } else if let folder = folders[event.wd], UnsyncedSchemaFiles.isDefinition(name) {
                    try? DurableFile.sync("\(folder)/\(name)")
                }
            }
        }
    }

    private static func parse(_ bytes: [UInt8]) -> [(inotify_event, name: String)] {
        var events: [(inotify_event, name: String)] = []
        var rest = bytes[...]
        while rest.count >= MemoryLayout<inotify_event>.size {
            let event = rest.withUnsafeBytes { $0.loadUnaligned(as: inotify_event.self) }
            rest = rest.dropFirst(MemoryLayout<inotify_event>.size)
            events.append((event, String(decoding: rest.prefix(Int(event.len)).prefix { $0 != 0 }, as: UTF8.self)))
            rest = rest.dropFirst(Int(event.len))
        }
        return events
    }
}
