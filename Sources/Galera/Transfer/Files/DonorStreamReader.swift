import DataTransfer
import Platform

/// Reads the `mbstream` on one of a donor's connections, and undoes the `compressor` of its `[sst]` options.
final class DonorStreamReader {
    private var head: [UInt8] = []
    private let source: any BlockingByteReader
    private var decompressor: (pid: Int32, output: BlockingFileDescriptor)?

    private static let decompressors: [(magic: [UInt8], program: String)] = [
        ([0x28, 0xB5, 0x2F, 0xFD], "zstd"), ([0x1F, 0x8B], "gzip"), ([0x04, 0x22, 0x4D, 0x18], "lz4"),
        ([0xFD, 0x37, 0x7A], "xz"), ([0x42, 0x5A, 0x68], "bzip2"),
    ]

    /// Moves a reader to the one thread that uses it from then on.
    private struct Input: @unchecked Sendable { let reader: any BlockingByteReader }

    init(_ connection: any BlockingByteReader) throws {
        let start: [UInt8] = try connection.read(exactly: MBStreamChunk.magic.count)
        if start.isEmpty || start == MBStreamChunk.magic {
            (head, source) = (start, connection)
            return
        }
        guard let name = Self.decompressors.first(where: { start.starts(with: $0.magic) })?.program else {
            throw DataTransferError(
                "the donor sends no mbstream. Its [sst] options must not have encrypt=1 or streamfmt=tar")
        }
        guard let program = MariaDBExecutable.find(name) else {
            throw DataTransferError(
                "the donor compresses its state transfers with \(name); install that on the agent's host")
        }
        let (compressed, plain) = (try BlockingFileDescriptor.pipe(), try BlockingFileDescriptor.pipe())
        defer { for end in [compressed.0, plain.1] { end.close() } }
        OneShotThread("decompress") { [input = Input(reader: connection)] in
            defer { compressed.1.close() }
            var piece: [UInt8] = start
            while !piece.isEmpty {
                try compressed.1.write(piece)
                piece = try input.reader.read(exactly: PhysicalCopyCodec.pieceBytesMax)
            }
        }
        source = plain.0
        decompressor = (
            try ChildProcess.spawn([program, "-dc"], log: "/dev/null", input: compressed.0, output: plain.1), plain.0
        )
    }

    deinit {
        guard let decompressor else { return }
        ChildProcess.killAndReap(decompressor.pid)
        decompressor.output.close()
    }

    /// The next piece; empty at the end of the stream.
    func read() throws -> [UInt8] {
        head.isEmpty ? try source.read(exactly: PhysicalCopyCodec.pieceBytesMax) : exchange(&head, with: [])
    }
}
