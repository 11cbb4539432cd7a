import DataTransfer
import NIOCore

/// Takes the removal of database directories out of the stream for `mbstream`, so that it can wait until the copy is
/// prepared.
///
/// For a `DROP DATABASE` during the copy, `mariadb-backup` sends such a removal after all table files. It would also
/// delete the tables of a new database of the same name, and those that were renamed into another database.
struct DatabaseRemovalFilter {
    /// The directories whose removal was taken out.
    private(set) var directories: Set<String> = []
    /// The beginning of a chunk whose header is not complete yet.
    private(set) var pending: [UInt8] = []
    /// How much of the current chunk is still to be passed on.
    private var remainingBytes = 0

    /// Returns the bytes to pass on for the next `piece` of the stream.
    mutating func filter(_ piece: [UInt8]) -> [UInt8] {
        var input = ByteBuffer(bytes: pending)
        input.writeBytes(piece)
        var output: [UInt8] = []
        while input.readableBytes > 0 {
            if remainingBytes == 0 {
                guard let chunk = MBStreamChunk(startOf: input) else { break }
                if let directory = chunk.removedDirectory {
                    directories.insert(directory)
                    input.moveReaderIndex(forwardBy: chunk.bytes)
                    continue
                }
                remainingBytes = chunk.bytes
            }
            let count = min(remainingBytes, input.readableBytes)
            input.withUnsafeReadableBytes { output += $0.prefix(count) }
            input.moveReaderIndex(forwardBy: count)
            remainingBytes -= count
        }
        pending = Array(buffer: input)
        return output
    }
}
