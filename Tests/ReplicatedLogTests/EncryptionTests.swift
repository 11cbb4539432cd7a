import ClusterCore
import Cryptography
import DiskSimulation
import NIOCore
import Testing

@testable import ReplicatedLog

/// The rows of encrypted tables must not lie in clear in the log.
@Suite struct EncryptionTests {
    private static let secret = "a secret customer"
    private static let one = MasterKey(secret: "one")

    private static func options(_ secrets: String...) -> Log.Options {
        var options = Log.Options.small
        options.cipher = LogCipher(active: secrets.first.map(MasterKey.init), others: secrets.map(MasterKey.init))
        return options
    }

    private static func batch(_ sequence: UInt64, codec: CompressionCodec = .none) throws -> LogBatch {
        let events = ByteBuffer(string: String(repeating: secret, count: 9))
        return try Sample.batch(
            sequence, [.transaction(Sample.gtid(sequence), source: nil, events: events)], codec: codec)
    }

    private static func isReadable(_ disk: SimulatedDisk) throws -> Bool {
        try disk.list(SimulatedLog.directory).contains { name in
            let bytes = disk.contents(SimulatedLog.directory + "/" + name) ?? []
            return String(decoding: bytes, as: UTF8.self).contains(secret)
        }
    }

    @Test(arguments: CompressionCodec.allCases) func filesHoldNoRows(codec: CompressionCodec) throws {
        let plain = try SimulatedLog()
        try plain.append(Self.batch(1))
        #expect(try Self.isReadable(plain.disk))

        let log = try SimulatedLog(options: Self.options("one"))
        let batches = try (1...3).map { try Self.batch($0, codec: codec) }
        for batch in batches { try log.append(batch) }
        log.log.close()
        #expect(try !Self.isReadable(log.disk))
        let again = try SimulatedLog(log.disk, options: Self.options("one"), committed: LSN(3))
        #expect(try again.log.read(from: LSN(1), bytesMax: .max) == batches)
    }

    /// Without its key, a log must not look damaged: opening would cut its entries off.
    @Test func aMissingKeyChangesNothing() throws {
        let log = try SimulatedLog(options: Self.options("one"))
        try log.append(Self.batch(1))
        log.log.close()
        let before = log.disk.contents(SimulatedLog.path(1))
        for options in [Log.Options.small, Self.options("two")] {
            do {
                _ = try SimulatedLog(log.disk, options: options)
                Issue.record("the log opened without its key")
            } catch {
                guard case .unknownKey = error else { throw error }
                #expect("\(error)".contains("node.encryption_key_file"))
            }
            #expect(log.disk.contents(SimulatedLog.path(1)) == before)
        }
    }

    @Test func aNewKeyStandsBeforeTheOldOne() throws {
        let disk = SimulatedDisk()
        var batches: [LogBatch] = []
        for (sequence, options) in [Log.Options.small, Self.options("one"), Self.options("two", "one")].enumerated() {
            let log = try SimulatedLog(disk, options: options)
            batches.append(try Self.batch(UInt64(sequence + 1)))
            try log.append(batches[sequence])
            #expect(try batches.flatMap { try log.log.read(from: $0.first, bytesMax: 1) } == batches)
            log.log.close()
        }
        let log = try SimulatedLog(disk, options: Self.options("two", "one"))
        #expect(try batches.flatMap { try log.log.read(from: $0.first, bytesMax: 1) } == batches)
    }

    /// Whoever can write to the disk, but has no key, must not be able to put one transaction in the place of another.
    @Test func aPayloadBelongsToItsPlace() throws {
        let (cipher, key) = (LogCipher(active: Self.one), SegmentEncryptionKey(Self.one))
        let first = try key.seal(Self.batch(1))
        let second = try key.seal(Self.batch(2))
        #expect(try cipher.open(first) == Self.batch(1))
        var bytes = first.bytes.getSlice(at: 0, length: first.header.headerBytes) ?? ByteBuffer()
        bytes.writeBytes(second.bytes.readableBytesView.dropFirst(second.header.headerBytes))
        #expect(throws: LogBatchDecodingError.self) { try cipher.open(LogBatch(header: first.header, bytes: bytes)) }
    }

    @Test func eachSegmentHasItsOwnKeyAndOneMasterKey() throws {
        let log = try SimulatedLog(options: Self.options("one"))
        let two = MasterKey(secret: "two")
        var batches: [LogBatch] = []
        while log.log.segments.count < 4 {
            if batches.count == 1 { log.log.cipher?.update(active: two, others: []) }
            batches.append(try Self.batch(UInt64(batches.count + 1)))
            try log.append(batches[batches.count - 1])
        }
        log.log.close()
        let prefixes = try log.log.segments.map { segment in
            var file = ByteBuffer(
                bytes: try #require(log.disk.contents(segment.path)).dropFirst(SegmentHeader.blockBytes))
            var found: Set<[UInt8]> = []
            while let batch = try? LogBatch(peeking: file, at: file.readerIndex) {
                #expect(batch.keyID == (batch.first == LSN(1) ? Self.one.id : two.id))
                found.insert(Array(batch.bytes.readableBytesView.dropFirst(batch.header.headerBytes).prefix(20)))
                file.moveReaderIndex(forwardBy: batch.header.batchBytes)
            }
            return found
        }
        #expect(prefixes.allSatisfy { $0.count == 1 } && Set(prefixes).count == 4)
        let again = try SimulatedLog(log.disk, options: Self.options("two", "one"))
        for batch in batches { #expect(try again.log.read(from: batch.first, bytesMax: 1) == [batch]) }
    }

    @Test func format3IsStillRead() throws {
        let batch = try Self.batch(1)
        let digest = CryptoHash.sha256(Array("wolfscale log one".utf8))
        var place = ByteBuffer()
        place.writeMultipleIntegers(batch.first.rawValue, batch.term.rawValue, endianness: .little)
        let rows = Array(batch.bytes.readableBytesView.dropFirst(batch.header.headerBytes))
        let payload =
            CryptoHash.sha256(digest).prefix(4).reversed() + AESGCMKey(digest).seal(rows, at: Array(buffer: place))
        let stored = batch.replacing(payload: ByteBuffer(bytes: payload), encryption: .masterKey).bytes
        #expect(stored.getInteger(at: 4, as: UInt8.self) == 3)
        #expect(try LogCipher(active: Self.one).open(LogBatch(peeking: stored, at: 0)) == batch)
    }

    @Test func membersDoNotSendEncryptedBatches() throws {
        var bytes = try SegmentEncryptionKey(Self.one).seal(Self.batch(1)).bytes
        #expect(throws: WALError.self) { try LogBatch(parsing: &bytes, bytesMax: .max) }
    }
}
