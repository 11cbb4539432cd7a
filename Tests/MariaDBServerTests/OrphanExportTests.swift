import ClusterCore
import LabSupport
import Testing

@testable import Galera
@testable import MariaDBServer
@testable import Orphans

@Suite("Where the export of orphans begins in a node's binlog")
struct OrphanExportTests {
    private func start(_ common: String, held: String) throws -> String {
        let common = try #require(GTIDPosition(common))
        return SiteOrphanExporter.exportStart(common, held: try #require(GTIDPosition(held))).description
    }

    @Test("After what the log and the node have in common")
    func afterTheLog() throws { #expect(try start("1-101-54,2-102-3", held: "1-101-60,2-102-3") == "1-101-54,2-102-3") }

    @Test("It is empty if the log has the server's last transaction")
    func nothingAfterIt() async throws {
        try await MariaDBServer.withServer(id: 1, options: ["--log-bin=binlog"]) { server in
            try await server.sql("CREATE DATABASE confirmed")
            let position = try await server.value("SELECT @@gtid_binlog_pos")
            try OrphanExport.describe([server.dataDirectory + "/binlog.000001"], after: position, in: server.directory)
            #expect(OrphanExport.lastGTIDs(in: server.directory).isEmpty)
        }
    }

    @Test("Never at a GTID that the node does not hold: its applier may stand still, and a domain may be new")
    func notBeyondTheNode() throws {
        #expect(try start("1-101-54,2-102-3", held: "1-101-53,2-102-4") == "1-101-53,2-102-3")
        #expect(try start("1-101-54", held: "2-102-4") == "")
        #expect(try start("", held: "2-102-4") == "")
    }

    @Test("Before the first of several orphans, whose numbers the next leader has used again")
    func severalOrphans() throws {
        let orphan = GTID(domain: 0, server: 2, sequence: 838)
        let common = OrphanExporter.lastCommon(before: [orphan], held: try #require(GTIDState("0-1-500,0-2-838"))) {
            $0.server == ((501...835).contains($0.sequence) ? 2 : 1)
        }
        #expect(common.description == "0-2-835")
        #expect(OrphanExporter.count([orphan], after: common) == 3)
    }

    @Test("The binary log of a copy lacks the beginning of every domain")
    func otherDomains() throws {
        let orphan = GTID(domain: 0, server: 2, sequence: 8)
        let common = OrphanExporter.lastCommon(before: [orphan], held: try #require(GTIDState("0-1-7,0-2-8,5-1-1"))) {
            $0.server == 1
        }
        #expect(common.description == "0-1-7,5-1-1")
    }

    @Test("The log may have gone on past an orphan")
    func count() throws {
        let common = try #require(GTIDPosition("0-3-104"))
        let orphans = [GTID(domain: 0, server: 1, sequence: 100), GTID(domain: 0, server: 7, sequence: 106)]
        #expect(OrphanExporter.count([orphans[0]], after: common) == 1)
        #expect(OrphanExporter.count(orphans, after: common) == 2)
    }
}
