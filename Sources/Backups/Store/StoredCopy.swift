import DataTransfer
import MariaDBServer

/// The stream of one copy in a store, as a donor sent it (``CopyMessage``).
struct StoredCopy {
    struct Content: Sendable, Equatable {
        var dataBytes: UInt64 = 0
        var storedBytes: UInt64 = 0
        var parts = 0

        init() {}
    }

    private let store: any BackupStore
    private let folder: String
    private static let partBytes = 16 << 20

    init(_ store: any BackupStore, folder: String) {
        self.store = store
        self.folder = folder
    }

    func name(_ part: Int) -> String {
        folder + String(repeating: "0", count: max(0, 6 - "\(part)".count)) + "\(part)"
    }

    /// Stores what a donor sends. Waits for minutes or hours.
    func receive(
        from source: any ByteSource, retry: StoreRetry, progress: (Content) -> Void
    ) throws -> Content {
        var content = Content()
        var part: [UInt8] = []
        func flush() throws {
            content.parts += 1
            content.storedBytes += UInt64(part.count)
            try retry.run { try store.put(name(content.parts), part) }
            part.removeAll(keepingCapacity: true)
            progress(content)
        }
        while true {
            let header = try source.read(exactly: CopyCodec.headerBytes)
            guard !header.isEmpty else { throw BackupError("the copy ended in the middle; it is begun again") }
            let payload = try source.read(exactly: try CopyCodec.payloadLength(header))
            part += header
            part += payload
            if CopyCodec.isData(header) {
                if part.count >= Self.partBytes { try flush() }
                continue
            }
            switch try CopyCodec.decode(header, payload) {
            case .begin(let beginning): content.dataBytes = beginning.dataBytes
            case .end:
                try flush()
                return content
            case .failed(let reason): throw BackupError("the database could not be copied: \(reason)")
            case .request, .data: throw BackupError("the donor sent a message where none may come")
            }
        }
    }

    /// Reads it back, for ``CopyReceiver``.
    func source(parts: Int) -> any ByteSource { Parts(names: (1...max(1, parts)).map(name), store: store) }

    private final class Parts: ByteSource {
        private var names: ArraySlice<String>
        private let store: any BackupStore
        private var bytes: ArraySlice<UInt8> = []

        init(names: [String], store: any BackupStore) {
            self.names = names[...]
            self.store = store
        }

        func read(exactly count: Int) throws -> [UInt8] {
            while bytes.count < count, let name = names.popFirst() { bytes += try store.get(name) }
            defer { bytes = bytes.dropFirst(count) }
            return Array(bytes.prefix(count))
        }
    }
}
