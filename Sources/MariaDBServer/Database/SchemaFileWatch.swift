import Foundation
import Glibc
import Platform
import Synchronization

/// Syncs each `.par` file and `db.opt` as soon as the server has written it, usually while the statement is still running.
///
/// It narrows the time in which a power cut empties such a file to about a millisecond. ``SchemaFiles/sync()`` covers what it
/// misses, as when the host has no inotify watches left.
final class SchemaFileWatch: Sendable {
    private let isStopped = Atomic(false)

    init(_ files: SchemaFiles) {
        let thread = Thread { self.run(files) }
        thread.name = "schema-watch"
        thread.start()
    }

    func stop() { isStopped.store(true, ordering: .relaxed) }

    private func run(_ files: SchemaFiles) {
        let events = Descriptor(inotify_init1(CInt(IN_CLOEXEC)))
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
                } else if let folder = folders[event.wd], SchemaFiles.isDefinition(name) {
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
