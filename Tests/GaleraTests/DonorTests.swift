import ClusterCore
import Config
import ControlPlaneSupport
import Cryptography
import DataTransfer
import Foundation
import GaleraModel
import LabSupport
import MariaDBWire
import NIOCore
import Platform
import Probes
import Testing

@testable import Galera

@Suite struct DonorTests {
    @Test func aDonorIsGivenOnlyANameThatItAccepts() throws {
        func name(_ common: String?, _ hosts: String...) -> String {
            DonorCertificateName(commonName: common, alternativeNames: hosts.map { .dns($0) }).text
        }
        #expect(name("db1.example.com", "other") == "db1.example.com")
        #expect(name("*.db.example.com") == "wolfscale.db.example.com")
        #expect(name("Galera Node", "*.example.com", "db1") == "db1")
        #expect(name(nil, "*.example.com") == "wolfscale.example.com")
        #expect(name("Galera Node").isEmpty && name("a:b@c").isEmpty)
    }

    @Test func theCopyIsAcceptedOnlyFromTheDonor() throws {
        let listener = try StateTransferListener(host: "127.0.0.1", Configuration().galera)
        for sender in ["127.0.0.2", "127.0.0.3"] {
            try Lab.run("socat", ["-u", "STDIN", "TCP:127.0.0.1:\(listener.port),bind=\(sender)"], input: sender)
        }
        let connection = try #require(
            try listener.accept(from: "127.0.0.3", until: SystemClock().now + .seconds(60), on: SystemClock()))
        #expect(try connection.reader.read(exactly: 100) == Array("127.0.0.3".utf8))
        listener.interrupt()
        #expect(throws: CancellationError.self) {
            try listener.accept(until: SystemClock().now + .seconds(60), on: SystemClock())
        }
    }

    @NodeLoop @Test func aSpareNodeIsTheDonorAlthoughItsGTIDsAreNotProvenYet() async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [2, 1])) { _, primary, _ in
            let capture = primary.backend.capture
            let spare = try #require(capture.site.endpoints.first { $0.id != capture.site.inUse })
            capture.continuity.record.syncPoints[spare.name] = nil
            #expect(try await ReferenceNodeChoice(capture).forStateTransfer() === spare)
        }
    }

    @NodeLoop @Test(arguments: [false, true])
    func aCopyWaitsForTheOnlyNodeIfThatWasTheDonorJustNow(isPhysical: Bool) async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [1, 1])) { bridge, primary, _ in
            let choice = ReferenceNodeChoice(primary.backend.capture)
            let node = choice.site.endpoints[0]
            primary.nodes[0].localState = 2
            try await bridge.wait("the agent sees a donor") { !node.verdict.isSynced }
            primary.nodes[0].localState = 4
            let chosen = isPhysical ? try await choice.forStateTransfer() : try await choice.forSnapshot()
            #expect(chosen === node)
        }
    }

    @Test func anOwnBackupEndsAtItsRowsAndAtTheStatementsThatItsBinlogHas() throws {
        // Domain 1 has rows with the seqnos 10, 12 and 13, and a statement between the first two.
        let log = [Self.rows(1, seqno: 10), Self.statement(2), Self.rows(3, seqno: 12), Self.rows(4, seqno: 13)]
        func last(domain: UInt32 = 1, seqno: UInt64, binlog: UInt64, replicated: UInt64 = 0) throws -> UInt64? {
            var rest = log
            return try BackupCoordinates(
                stateID: "", seqno: seqno, binlog: GTIDPosition([Self.gtid(binlog)]),
                replicated: GTIDPosition([Self.gtid(replicated)])
            ).lastTransaction(domain: domain) { rest.popLast() }?.sequence
        }
        #expect(try last(seqno: 12, binlog: 4) == 3)
        #expect(try last(seqno: 11, binlog: 4) == 2)
        #expect(try last(seqno: 10, binlog: 1) == 1)
        #expect(try last(seqno: 9, binlog: 0) == nil)
        #expect(throws: DataTransferError.self) { try last(seqno: 9, binlog: 2) }
        // A standby site has seqnos of its own, and may have stored a statement's position without running it.
        #expect(try last(domain: 2, seqno: 99, binlog: 4, replicated: 3) == 3)
        #expect(try last(domain: 2, seqno: 99, binlog: 1, replicated: 2) == 1)
    }

    private static func gtid(_ sequence: UInt64) -> GTID { GTID(domain: 1, server: 1, sequence: sequence) }

    private static func statement(_ sequence: UInt64) -> LoggedTransaction {
        LoggedTransaction(gtid(sequence), endingWith: ByteBuffer(), isWhole: true)
    }

    private static func rows(_ sequence: UInt64, seqno: UInt64) -> LoggedTransaction {
        var xid = ByteBuffer()
        xid.writeMultipleIntegers(
            UInt32(0), UInt8(16), UInt32(1), UInt32(31), UInt32(0), UInt16(0), seqno, UInt32(0), endianness: .little)
        return LoggedTransaction(gtid(sequence), endingWith: xid, isWhole: true)
    }
}
