import ClusterCore
import DiskSimulation
import LabSupport
import NIOCore
import Testing

@testable import ReplicatedLog

/// The log's files, byte for byte as the README has them. Batches also go to other members like this.
@Suite struct FormatTests {
    private static let transactions: [RaftLogEntry] = {
        let source = SourceBinlogPosition(file: "bin.1", offset: 0x1234)
        return [
            .transaction(GTID(domain: 1, server: 2, sequence: 3), source: source, events: ByteBuffer(string: "ab")),
            .transaction(GTID(domain: 1, server: 2, sequence: 4), source: source, events: ByteBuffer()),
            .transaction(GTID(domain: 0, server: 9, sequence: 1), events: ByteBuffer(string: "c")),
        ]
    }()

    /// Version 1, which had no time.
    @Test func anOldBatch() throws {
        try Recorded.check(
            Self.transactions,
            """
            57534231 01 02 00 00 64000000 03000000 0700000000000000 0500000000000000 28000000 28000000 ea7f4859 02000000
            01000000 02000000 0300000000000000 0400000000000000 00000000 09000000 0100000000000000 0100000000000000 1341bf90
            01 3412000000000000 05 62696e2e31 02000000 6162 03 3412000000000000 00000000 00 01000000 63
            """,
            write: { $1 = try LogBatch.encode($0, first: LSN(7), term: Term(5), codec: .none).bytes },
            read: { try LogBatch(parsing: &$0, bytesMax: 1_000).entries() })
    }

    /// Its header's block is filled with zeros, which are left out here.
    @Test func aFullSegment() throws {
        let header = """
            5757414c53454731 01000000 00100000 0100000000000000 0000000000000000 40420f0000000000 00000000 00000000
            0000000000000000 0000000000000000 0000000000000000 0000000000000000 61f2ea65
            """
        let batches = """
            57534231 02 01 00 00 3c000000 01000000 0100000000000000 0500000000000000 13000000 13000000 7eb0c8a4 00000000
            0900000000000000 db9e5041 00 0e000000 7b226d656d62657273223a5b5d7d

            57534231 02 02 00 00 6c000000 03000000 0200000000000000 0500000000000000 28000000 28000000 ea7f4859 02000000
            0900000000000000 01000000 02000000 0300000000000000 0400000000000000
            00000000 09000000 0100000000000000 0100000000000000 be50de85
            01 3412000000000000 05 62696e2e31 02000000 6162 03 3412000000000000 00000000 00 01000000 63
            """
        let trailer = """
            57575441494c5231 0100000000000000 0400000000000000 e310000000000000 40420f0000000000
            02000000 01000000 02000000 00000000 01000000 01000000 01000000 02000000 00000000 09000000
            0500000000000000 e310000000000000 00000000 02000000 ffffffff
            0400000000000000 0100000000000000 0100000000000000 0500000000000000 0100000000000000
            f66b610c a4000000 57575441494c5231
            """
        let (headerBytes, blockBytes) = (Recorded.bytes(header).readableBytes, SegmentHeader.blockBytes)
        try Recorded.check(
            [[.membership(ByteBuffer(string: #"{"members":[]}"#))], Self.transactions], header + batches + trailer,
            write: { entries, bytes in
                var options = Log.Options.small
                options.segmentBytesMax = blockBytes + 250
                let log = try SimulatedLog(options: options)
                defer { log.log.close() }
                for entries in entries + [Self.transactions] {
                    let first = log.log.last.next
                    try log.append(LogBatch.encode(entries, first: first, term: Term(5), codec: .none, appendedMs: 9))
                }
                let file = try #require(log.disk.contents(SimulatedLog.path(1)))
                bytes.writeBytes(file.prefix(headerBytes) + file.dropFirst(blockBytes))
            },
            read: { bytes in
                let disk = SimulatedDisk()
                let padding = [UInt8](repeating: 0, count: blockBytes - headerBytes)
                let header = bytes.readBytes(length: headerBytes) ?? []
                disk.put(SimulatedLog.path(1), header + padding + Array(bytes.readableBytesView))
                let log = try SimulatedLog(disk)
                defer { log.log.close() }
                return try log.log.read(from: LSN(1), bytesMax: 1_000).map { try $0.entries() }
            })
    }

    /// The header of a segment that begins after others has the GTID state before it.
    @Test func aSegmentHeader() throws {
        let state = try #require(GTIDState("0-1-2,3-4-5"))
        try Recorded.check(
            state,
            """
            5757414c53454731 01000000 00100000 2a00000000000000 0600000000000000 40420f0000000000 00000000 02000000
            0000000000000000 0000000000000000 0000000000000000 0000000000000000
            00000000 01000000 0200000000000000 03000000 04000000 0500000000000000 dd242d3b
            """,
            write: {
                let log = try SimulatedLog()
                try log.log.reset(to: LogModel.base(LSN(41), Term(6), $0))
                log.log.close()
                $1.writeBytes(try #require(log.disk.contents(SimulatedLog.path(42))).prefix(116))
            },
            read: { bytes in
                bytes.writeRepeatingByte(0, count: SegmentHeader.blockBytes - bytes.readableBytes)
                let disk = SimulatedDisk()
                disk.put(SimulatedLog.path(42), Array(bytes.readableBytesView))
                let log = try SimulatedLog(disk)
                defer { log.log.close() }
                return try log.log.state(through: LSN(41))
            })
    }

    @Test func whatIsBesideTheSegments() throws {
        let json = """
            {
              "hardState" : {
                "term" : 7,
                "votedFor" : 2
              },
              "identity" : {
                "clusterID" : "c1",
                "clusterName" : "shop",
                "clusterSecret" : [
                  1,
                  255
                ],
                "nodeID" : "db1",
                "number" : 1
              },
              "log" : "00000000000000ab"
            }
            """
        let disk = SimulatedDisk()
        disk.put(SimulatedLog.directory + "/metadata", Array("wolfscale-log-1 2b5f6b80\n\(json)".utf8))
        let metadata = try #require(try RaftMetadataFile(disk: disk, directory: SimulatedLog.directory).load())
        #expect(metadata.hardState == HardState(term: Term(7), votedFor: NodeNumber(2)))
        try Recorded.check(LogMetadata.self, json: json)
        try Recorded.check(
            LSN(40), "2800000000000000 c9d313c3",
            write: {
                try CommitIndexFile(disk: disk, directory: SimulatedLog.directory).save($0)
                $1.writeBytes(try #require(disk.contents(SimulatedLog.directory + "/committed")))
            },
            read: {
                disk.put(SimulatedLog.directory + "/committed", Array($0.readableBytesView))
                return try CommitIndexFile(disk: disk, directory: SimulatedLog.directory).load()
            })
    }
}
