import DataTransfer
import Foundation

/// The data of one base backup: a stream of ``PhysicalCopyMessage``s or a logical dump, split into numbered objects.
struct StoredBaseBackup {
    struct Size: Sendable, Equatable {
        var dataBytes: UInt64 = 0
        var storedBytes: UInt64 = 0
        var parts = 0
    }

    let store: any BackupStore
    let folder: String
    /// A part is in memory three times while it is encrypted.
    private static let partBytes: Int = 8 << 20

    func name(_ part: Int) -> String { folder + String(format: "%06ld", part) }

    /// Stores the stream that `produce` writes. Blocks for minutes or hours.
    func write(
        retry: BackupStoreRetry, progress: (Size) -> Void,
        _ produce: (_ append: ([UInt8]) throws -> Void) throws -> Void
    ) throws -> Size {
        var size = Size()
        var part: [UInt8] = []
        func flush() throws {
            size.parts += 1
            size.storedBytes += UInt64(part.count)
            try retry.run { try store.put(name(size.parts), part) }
            part.removeAll(keepingCapacity: true)
            progress(size)
        }
        try withoutActuallyEscaping(produce) { produce in
            try produce { bytes in
                if part.count >= Self.partBytes { try flush() }
                part += bytes
            }
        }
        try flush()
        return size
    }

    /// Stores the stream of a physical copy's donor.
    func receive(from source: any BlockingByteReader, retry: BackupStoreRetry, progress: (Size) -> Void) throws -> Size
    {
        var dataBytes: UInt64 = 0
        var size = try write(retry: retry, progress: progress) { append in
            while true {
                let header = try source.read(exactly: PhysicalCopyCodec.headerBytes)
                guard !header.isEmpty else { throw BackupError("the copy was interrupted, and will be restarted") }
                let payload = try source.read(exactly: try PhysicalCopyCodec.payloadLength(header))
                try append(header + payload)
                if PhysicalCopyCodec.isData(header) { continue }
                switch try PhysicalCopyCodec.decode(header, payload) {
                case .begin(let beginning): dataBytes = beginning.dataBytes
                case .end: return
                case .failed(let reason): throw BackupError("the database could not be copied: \(reason)")
                case .request, .data:
                    throw BackupError("the donor sent an unexpected message; run the same release on all members")
                }
            }
        }
        size.dataBytes = dataBytes
        return size
    }

    /// Deletes the parts of an attempt that has failed. The next attempt may have fewer.
    func discardParts() throws { for name in try store.list(folder) { try store.delete(name) } }

    /// Reads the stored stream back.
    func source(parts: Int) -> any BlockingByteReader { PartReader(names: (1...max(1, parts)).map(name), store: store) }

    private final class PartReader: BlockingByteReader {
        private var names: ArraySlice<String>
        private let store: any BackupStore
        private var bytes: ArraySlice<UInt8> = []

        init(names: [String], store: any BackupStore) {
            self.names = names[...]
            self.store = store
        }

        func read(exactly count: Int) throws -> [UInt8] {
            while bytes.count < count, let name = names.popFirst() {
                bytes = (Array(bytes) + (try store.get(name)))[...]
            }
            defer { bytes = bytes.dropFirst(count) }
            return Array(bytes.prefix(count))
        }
    }
}
