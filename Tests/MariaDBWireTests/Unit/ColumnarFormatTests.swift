import ClusterCore
import LabSupport
import NIOCore
import Testing

@testable import MariaDBWire

/// Events taken apart by columns, and put together again.
@Suite struct ColumnarFormatTests {
    /// Runs of events as they go over the wire.
    private struct Split {
        let runs: [ByteBuffer]
        let taken: [Bool]
        var skeleton: ByteBuffer
        var streams: ByteBuffer

        init(_ runs: [ByteBuffer], recent: RowLayoutCache? = nil) {
            let splitter = ColumnarBinlogEncoder(recent: recent)
            var skeleton = ByteBuffer()
            self.runs = runs
            taken = runs.map { splitter.split($0, to: &skeleton) }
            self.skeleton = skeleton
            streams = EventFactory.concatenated(splitter.streams())
        }

        func joined() -> [ByteBuffer?] {
            guard let joiner = ColumnarBinlogDecoder(streams) else { return runs.map { _ in nil } }
            var skeleton = skeleton
            var restored: [ByteBuffer?] = []
            for (run, taken) in zip(runs, taken) {
                var output = ByteBuffer()
                guard !taken || joiner.join(run.readableBytes, from: &skeleton, to: &output) else {
                    return restored + [nil]
                }
                restored.append(taken ? output : run)
            }
            return restored
        }

        func damaged(_ random: inout SplitMix64) -> Split {
            var copy = self
            for _ in 0..<Int.random(in: 1...6, using: &random) {
                let length = copy.streams.readableBytes
                switch Int.random(in: 0..<4, using: &random) {
                case 0: RandomRows.damage(&copy.skeleton, within: skeleton.readableBytes, &random)
                case 1: RandomRows.damage(&copy.streams, within: length, &random)
                // The directory, at the front of the streams, is the most delicate.
                case 2: RandomRows.damage(&copy.streams, within: min(80, length), &random)
                default: copy.streams.moveWriterIndex(to: Int.random(in: 0...length, using: &random))
                }
            }
            return copy
        }
    }

    private func roundTrip(_ runs: [ByteBuffer], recent: RowLayoutCache? = nil)
        -> (restored: [ByteBuffer?], streamBytes: Int)
    {
        let split = Split(runs, recent: recent)
        return (split.joined(), split.streams.readableBytes)
    }

    @Test func eventsOfARealServerComeBack() {
        let (restored, streamBytes) = roundTrip([RealEvents.bytes])
        #expect(restored == [RealEvents.bytes])
        #expect(streamBytes > 100, "rows and texts were taken out")
    }

    @Test(arguments: Fuzz.seeds(200)) func randomTablesComeBackByteForByte(seed: UInt64) {
        var random = SplitMix64(seed: seed)
        let runs = RandomRows.runs(&random)
        #expect(roundTrip(runs).restored == runs, "seed \(seed)")
    }

    /// Whatever the events hold: with right checksums they come back, or are left alone.
    @Test(arguments: Fuzz.seeds(1_000)) func mutatedEventsComeBackByteForByte(seed: UInt64) {
        var random = SplitMix64(seed: seed)
        var runs = RandomRows.runs(&random)
        for index in runs.indices { runs[index] = RandomRows.mutated(runs[index], &random) }
        #expect(roundTrip(runs).restored == runs, "seed \(seed)")
    }

    /// What comes from a wire may be anything: nothing traps, and no more comes out than was promised.
    @Test(arguments: Fuzz.seeds(200)) func damagedStreamsNeverTrap(seed: UInt64) {
        var random = SplitMix64(seed: seed)
        let split = Split(RandomRows.runs(&random))
        for _ in 0..<10 {
            for (run, restored) in zip(split.runs, split.damaged(&random).joined()) where restored != nil {
                #expect(restored?.readableBytes == run.readableBytes, "seed \(seed)")
            }
        }
    }

    @Test func rowsWithoutTheirTableMapAreGuessedFromAnEarlierGroup() {
        var random = SplitMix64(seed: 4)
        let table = RandomRows.Table(id: 77, forms: [.number(8), .text(1)])
        let first = EventFactory.concatenated([table.map(), table.inserts(rows: 50, &random)])
        let second = table.inserts(rows: 500, &random)
        let recent = RowLayoutCache()
        #expect(roundTrip([first], recent: recent).restored == [first])
        let (restored, streamBytes) = roundTrip([second], recent: recent)
        #expect(restored == [second])
        #expect(streamBytes > second.readableBytes / 2)
        #expect(roundTrip([second]).streamBytes < 100, "without it they stay as they are")
        // Another server's table of the same number: a wrong guess does no harm.
        let other = RandomRows.Table(id: 77, forms: [.text(2), .number(3), .text(1)]).inserts(rows: 20, &random)
        #expect(roundTrip([other], recent: recent).restored == [other])
    }

    @Test func whatIsNoRunOfEventsIsLeftAlone() {
        let splitter = ColumnarBinlogEncoder()
        var skeleton = ByteBuffer()
        for bytes in [ByteBuffer(repeating: 0, count: 50), RealEvents.bytes.getSlice(at: 0, length: 100)!] {
            #expect(!splitter.split(bytes, to: &skeleton))
            #expect(skeleton.readableBytes == 0)
        }
    }

    /// A directory that speaks of more columns than it has bytes for is refused before they are made.
    @Test func aDirectoryCanNotClaimMoreThanItHolds() {
        for count in [1, 4_096, 1 << 28] {
            var streams = ByteBuffer()
            streams.writeVarint(0)
            streams.writeVarint(count)
            streams.writeVarint(4_096)
            #expect(ColumnarBinlogDecoder(streams) == nil)
        }
    }
}
