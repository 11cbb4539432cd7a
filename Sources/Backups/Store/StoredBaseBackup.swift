import DataTransfer
import Foundation
import MariaDBServer

/// The data of one base backup: the donor's stream of ``CopyMessage``s, split into numbered objects.
struct StoredBaseBackup {
    struct Size: Sendable, Equatable {
        var dataBytes: UInt64 = 0
        var storedBytes: UInt64 = 0
        var parts = 0
    }

    let store: any BackupStore
    let folder: String
    private static let partBytes = 16 << 20

    func name(_ part: Int) -> String { folder + String(format: "%06ld", part) }

    /// Stores the donor's stream. Blocks for minutes or hours.
    func receive(from source: any ByteSource, retry: BackupStoreRetry, progress: (Size) -> Void) throws -> Size {
        var size = Size()
        var part: [UInt8] = []
        func flush() throws {
            size.parts += 1
            size.storedBytes += UInt64(part.count)
            try retry.run { try store.put(name(size.parts), part) }
            part.removeAll(keepingCapacity: true)
            progress(size)
        }
        while true {
            let header = try source.read(exactly: CopyCodec.headerBytes)
            guard !header.isEmpty else { throw BackupError("the copy was interrupted, and will be restarted") }
            let payload = try source.read(exactly: try CopyCodec.payloadLength(header))
            part += header
            part += payload
            if CopyCodec.isData(header) {
                if part.count >= Self.partBytes { try flush() }
                continue
            }
            switch try CopyCodec.decode(header, payload) {
            case .begin(let beginning): size.dataBytes = beginning.dataBytes
            case .end:
                try flush()
                return size
            case .failed(let reason): throw BackupError("the database could not be copied: \(reason)")
            case .request, .data: throw BackupError("the donor sent an unexpected message")
            }
        }
    }

    /// Reads the stored stream back, for ``CopyReceiver``.
    func source(parts: Int) -> any ByteSource { PartReader(names: (1...max(1, parts)).map(name), store: store) }

    private final class PartReader: ByteSource {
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
