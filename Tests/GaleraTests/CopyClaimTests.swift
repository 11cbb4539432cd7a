import ClusterCore
import DataTransfer
import MariaDBWire
import NIOCore
import Platform
import Probes
import Testing

@testable import Galera

@Suite struct CopyClaimTests {
    @Test func innoDBMustEndBetweenTheLastTransactionAndTheNext() {
        let claim: CopyClaim = Self.claim(
            [Self.rows(1, seqno: 10), Self.rows(2, seqno: 12)], next: Self.rows(3, seqno: 15))
        #expect(claim.contradiction(in: Self.copy(at: 11)) == "InnoDB is at seqno 11, before 1-1-2 with seqno 12")
        #expect(claim.contradiction(in: Self.copy(at: 12)) == nil)
        #expect(claim.contradiction(in: Self.copy(at: 14)) == nil)
        #expect(claim.contradiction(in: Self.copy(at: 15))?.contains("already has 1-1-3") == true)
        #expect(claim.contradiction(in: CopyClaim.Evidence()) == "InnoDB has no Galera seqno")
    }

    @Test func aStatementAtTheEndNeedsASeqnoOfItsOwn() {
        let claim: CopyClaim = Self.claim([Self.rows(1, seqno: 10), Self.statement(2)])
        #expect(claim.contradiction(in: Self.copy(at: 10))?.contains("before the statement 1-1-2") == true)
        #expect(claim.contradiction(in: Self.copy(at: 11)) == nil)
    }

    @Test func theCopyOfAnIdleClusterHasWhatThatHadBefore() {
        var claim: CopyClaim = Self.claim([])
        claim.origin = CopyClaim.Origin(stateID: "a", domain: 1, seqno: 10)
        #expect(claim.contradiction(in: Self.copy(at: 9)) != nil)
        #expect(claim.contradiction(in: Self.copy(at: 10)) == nil)
        #expect(claim.contradiction(in: CopyClaim.Evidence(checkpoint: ("b", 10))) != nil)
    }

    @Test func theSeqnosOfALaterClusterProveNothing() {
        #expect(Self.claim([], next: Self.rows(2, seqno: 3)).contradiction(in: Self.copy(at: 10)) == nil)
        let claim: CopyClaim = Self.claim([Self.rows(1, seqno: 10)], next: Self.rows(2, seqno: 3))
        #expect(claim.contradiction(in: Self.copy(at: 10)) == nil)
    }

    @Test func aStandbySiteProvesItsPositionByItsPositionRow() {
        let claim: CopyClaim = Self.claim([Self.rows(5, seqno: 500)], next: Self.rows(6, seqno: 501))
        func contradiction(row: UInt64, replicated: UInt64 = 0) -> String? {
            claim.contradiction(
                in: CopyClaim.Evidence(
                    checkpoint: ("b", 7), domain: 2,
                    positionRows: [PositionRowEvents(bridge: "x", domain: 2).siteID: GTIDState([Self.gtid(row)])],
                    replicated: GTIDPosition([Self.gtid(replicated)])))
        }
        #expect(contradiction(row: 4) == "its position row is at 1-1-4, before 1-1-5")
        #expect(contradiction(row: 4, replicated: 5) == nil)
        #expect(contradiction(row: 5) == nil)
        #expect(contradiction(row: 6)?.contains("already has 1-1-6") == true)
    }

    @Test func noRowsAreComparedBeforeATransactionThatIsLeftOut() throws {
        let large: LoggedTransaction = LoggedTransaction(Self.gtid(3), endingWith: ByteBuffer(), isWhole: false)
        let (reader, writer): (BlockingFileDescriptor, BlockingFileDescriptor) = try BlockingFileDescriptor.socketPair()
        defer { for end in [reader, writer] { end.close() } }
        try writer.write(
            Self.claim([Self.rows(1, seqno: 9), Self.rows(2, seqno: 10), large, Self.statement(4)]).frame())
        let claim: CopyClaim = try CopyClaim.read(from: reader)
        #expect(claim.last.map(\.gtid.sequence) == [2, 3, 4])
        #expect(claim.last.map { $0.events != nil } == [false, false, true])
    }

    @Test(
        arguments: [
            (["db10", "db1"], [nil, "0"]), (["db1", "db10"], [nil, nil]), (["db", "db"], [nil, "0"]),
            (["db2", "db1"], [nil, nil]),
        ] as [([String], [String?])])
    func galeraTakesTheFirstNodeWhoseNameBeginsWithTheDonors(names: [String], selectedInstead: [String?]) {
        let members: [GaleraMember] = names.enumerated().map { GaleraMember(id: "\($0)", name: $1, address: "AUTO") }
        let found: [String?] = members.map { member in
            var seen: GaleraObservation = GaleraObservation(syncedIn: "a", domain: 1)
            seen.members = members.reversed()
            seen.nodeID = member.id
            seen.nodeName = member.name
            return seen.donorSelectedInstead?.id
        }
        #expect(found == selectedInstead)
    }

    private static func claim(_ log: [LoggedTransaction], next: LoggedTransaction? = nil) -> CopyClaim {
        var rest: [LoggedTransaction] = log
        return CopyClaim(bridge: "x", next: next) { rest.popLast() }
    }

    private static func copy(at seqno: UInt64) -> CopyClaim.Evidence {
        CopyClaim.Evidence(checkpoint: ("a", seqno), domain: 1)
    }

    private static func gtid(_ sequence: UInt64) -> GTID { GTID(domain: 1, server: 1, sequence: sequence) }

    /// A GTID event with the flags of standalone DDL.
    private static func statement(_ sequence: UInt64) -> LoggedTransaction {
        var event: ByteBuffer = ByteBuffer()
        event.writeMultipleIntegers(
            UInt32(0), UInt8(162), UInt32(1), UInt32(42), UInt32(0), UInt16(0), sequence, UInt32(1), UInt8(0x29),
            endianness: .little)
        event.writeRepeatingByte(0, count: 10)
        return LoggedTransaction(gtid(sequence), endingWith: event, isWhole: true)
    }

    private static func rows(_ sequence: UInt64, seqno: UInt64) -> LoggedTransaction {
        var xid: ByteBuffer = ByteBuffer()
        xid.writeMultipleIntegers(
            UInt32(0), UInt8(16), UInt32(1), UInt32(31), UInt32(0), UInt16(0), seqno, UInt32(0), endianness: .little)
        return LoggedTransaction(gtid(sequence), endingWith: xid, isWhole: true)
    }
}
