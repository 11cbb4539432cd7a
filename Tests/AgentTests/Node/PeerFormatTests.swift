import API
import APIModel
import ClusterCore
import Foundation
import LabSupport
import MariaDBWire
import NIOCore
import ReplicatedLog
import Testing

@testable import AccessControl
@testable import Agent
@testable import MariaDBServer
@testable import Orphans
@testable import Replication

/// What agents tell and ask each other, and what they keep as JSON. During an upgrade they run two releases.
@Suite struct PeerFormatTests {
    private static let member =
        #"{"id": "db2", "number": 2, "role": "voter", "site": "", "address": "db2:7654", "api": ""}"#
    private static let membership = #"{"members": [\#(member)], "lastNumber": 3}"#
    private static let record = #"{"position": {"lsn": 40, "term": 6}, "membership": \#(membership)}"#

    private static let topology = """
        {"domain": 2, "unsurveyed": ["b3:3306"], "nodes": [{"addresses": ["b1:3306"], "serverID": 21, "loggedServerID": 20,
        "replicas": [{"serverID": 9, "address": "r:3306"}], "channels": [{"node": "b1:3306", "name": "", "source": "a1:3306",
        "sourceServerID": 10, "isRunning": true, "usesGTID": true, "acceptedDomains": [], "ignoredDomains": [2],
        "ignoredServerIDs": [], "delaySeconds": 0}], "waitsForOneReplica": false, "acknowledgesCommits": false}]}
        """
    private static let summary = """
        {"topology": \(topology), "contents": {"databases": ["shop"], "tables": 1, "programs": 0, "bytes": 9},
        "logged": "2-20-9", "replicated": "1-10-5", "isWritable": true, "isTakingWrites": false, "unpreparedNodes": []}
        """

    private static let reports: [String] = [
        // The least that any release sends.
        #"{"applied": 39, "last": 40, "database": "replica", "mayLead": true}"#,
        #"{"applied": 39, "last": 40, "database": "replica", "mayLead": true, "topology": \#(topology)}"#,
        """
        {"applied": 39, "last": 40, "database": "replica", "mayLead": true, "term": 6, "sql": "db2:3306", "leftBehind": [3],
        "lagSeconds": 0.5, "tokens": "ab", "membership": 7, "stoppedAt": "0-1-9", "copiedAt": "2026-12-17T14:05:00Z",
        "catchUps": {"3": {"entries_left": 1, "bytes_left": 2, "bytes_per_s": 3, "eta_seconds": null, "bytes_at_begin": 4}},
        "site": {"member": "db2", "site": "b", "state": "replica", "trouble": null, "domain": 1, "cluster_id": "u", "channel": null,
            "nodes": [{"endpoint": "g1:3306", "name": "g1", "verdict": "healthy", "reason": null, "in_use": true, "recv_queue": 0,
                "wsrep_state": "Synced", "read_only": false, "flow_control_paused_ns": 0, "gtid": "", "round_trip_ms": null}],
            "capture": {"endpoint": null, "paused": false, "gtid": "", "transactions": 1, "bytes": 2, "errant": 0}},
        "rebuild": {"phase": "copying", "donor": "db1", "bytes_copied": 1, "bytes_total": 2, "bytes_per_s": 3, "seconds_left": null},
        "condition": {"since": "2026-12-17T14:05:00Z", "reason": "no", "action": null, "advice": null},
        "pause": {"saidAtMs": 1, "untilMs": 2}, "plugins": ["a.so"], "disabledEvents": ["shop.e"], "lastTerm": 6, "eraStart": 1,
        "canMakeBackups": true, "backupKeeper": 2, "backupAskedMs": 5,
        "backup": {"member": "db2", "last_copy": null, "logged_through_lsn": 40, "logged_at": null, "copying_mb": null,
            "failure": null},
        "verification": {"table": null, "finished_at": null, "tables": 1, "skipped": [], "failure": null,
            "differences": [{"node": "db2", "table": "shop.t", "keys": ["1"]}]},
        "traffic": {"commits": 1, "commit_seconds": 0.5, "lag_seconds": 0.5,
            "links": [{"to": "db1", "up": true, "rtt_ms": 0.5, "bytes_sent": 9}]}}
        """,
        """
        {"applied": 39, "last": 40, "database": "primary", "mayLead": true,
        "verification": {"tables": 1, "skipped": [], "differences": [], "complete_at": "", "differed_at": ""},
        "software": {"agent": "0.1.0", "mode": "managed", "mariadb": "10.11.19", "installed": "11.4.2", "tables": "10.11.19"}}
        """,
        """
        {"applied": 4, "last": 5, "database": "replica", "mayLead": false, "jobs": [{"kind": "resync", "id": "j",
        "member": "b", "state": "running", "detail": "comparing", "started_at": "2026-12-17T14:05:00Z",
        "finished_at": "2026-12-17T14:06:00Z", "percent": 40, "seconds_left": 9}]}
        """,
    ]
    @Test(arguments: reports) func aReport(recorded: String) throws {
        try Recorded.check(PeerStatusReport.self, json: recorded)
    }

    private static let requests: [String] = [
        """
        {"join": {"_0": {"id": "db2", "role": "voter", "site": "", "address": "db2:7654", "api": "", "clusterName": "",
        "galera": {"stateID": "u", "domain": 1, "baseline": "1-1-9"}, "log": "00000000000000ab"}}}
        """,
        #"{"readdress": {"_0": \#(member)}}"#, #"{"enrol": {"_0": {"secret": [1, 255], "request": "-----BEGIN"}}}"#,
        #"{"rebuild": {"id": "db2", "isWanted": true}}"#, #"{"baseline": {"id": "db2"}}"#,
        #"{"checks": {"id": "db2", "run": "r", "through": 40}}"#,
        """
        {"join": {"_0": {"id": "b", "role": "voter", "site": "", "address": "b:7654", "api": "", "clusterName": "",
        "galera": {"stateID": "u", "domain": 2, "baseline": "", "awaitsAdoption": true}, "summary": \(summary)}}}
        """,
        #"{"setup": {"id": "b", "_1": {"survey": {"withSizes": true}}}}"#,
        #"{"setup": {"id": "b", "_1": {"mark": {"above": 7}}}}"#, #"{"setup": {"id": "b", "_1": {"verify": {}}}}"#,
        #"{"setup": {"id": "b", "_1": {"retireChannels": {"from": \#(topology)}}}}"#,
        #"{"accounts": {"id": "db2", "user": "app"}}"#,
        #"{"formation": {"id": "db2"}}"#, #"{"locate": {"id": "db2", "address": "db2:7654"}}"#,
        #"{"orphans": {"id": "db2", "_1": {"apply": {"_0": {"job": "j", "isDryRun": true, "offset": 3, "events": "AQI="}}}}}"#,
        #"{"orphans": {"id": "db2", "_1": {"findApplied": {"digests": ["ab"]}}}}"#,
        #"{"site": {"id": "db2", "_1": {"look": {"through": 40, "gtid": "1-1-9"}}}}"#,
        """
        {"site": {"id": "db2", "_1": {"rows": {"_0": {"schema": "shop", "name": "t", "columns": ["a"], "floats": [],
        "key": [{"name": "a", "isBinary": false}]}, "_1": {"after": ["1"]}}}}}
        """,
    ]
    @Test(arguments: requests) func aRequest(recorded: String) throws {
        try Recorded.check(PeerRequest.self, json: recorded)
    }

    @Test func theManifestOfAnExport() throws {
        try Recorded.check(
            OrphanExportManifest.self,
            json: """
                {"state": "open", "exported_at": "2026-12-17T14:05:00Z", "transactions": 2, "shared": "0-1-9", "fingerprint": "ab",
                "obstacle": "no", "site": {"after": "1-1-9", "through": "1-1-11", "incomplete": false, "rejoined": true}}
                """)
    }

    private static let answers: [String] = [
        #"{"summary": {"_0": \#(summary)}}"#,
        #"{"orphans": {"_0": {"applied": {"digests": ["ab"]}}}}"#,
        """
        {"orphans": {"_0": {"outcomes": {"_0": [{"gtid": "1-1-9", "result": "conflict", "reason": "no",
        "change": {"table": "shop.t", "columns": ["a"], "before": ["1"], "after": null, "current": ["2"]}}]}}}}
        """,
        """
        {"welcome": {"_0": {"clusterName": "shop", "clusterID": "c1", "clusterSecret": [1, 255], "number": 2,
        "membership": \(membership), "position": {"lsn": 40, "term": 6}, "removed": {"db3": 803217900}}}}
        """,
        #"{"done": {}}"#, #"{"askLeader": {"address": "db1:7654"}}"#, #"{"tryLater": {"reason": "no"}}"#,
        #"{"refused": {"reason": "no"}}"#, #"{"addresses": {"_0": [2, "db2:7654"]}}"#,
        """
        {"formation": {"_0": {"address": "db2:7654", "peers": ["db2:7654"], "epoch": 7, "isJoining": false,
        "holdsData": false, "ownDomain": 2, "domains": [1]}}}
        """,
        #"{"certificate": {"_0": {"certificate": "-----BEGIN", "ca": "-----BEGIN"}}}"#,
        #"{"baseline": {"_0": {"position": {"lsn": 40, "term": 6}, "membership": \#(record), "state": "0-1-9"}, "asOf": 7}}"#,
        #"{"checks": {"_0": [{"item": "1", "rows": "2", "checksum": "3"}]}}"#,
        #"{"accounts": {"_0": [{"host": "%", "user": "app", "privileges": "{}"}]}}"#,
    ]
    @Test(arguments: answers) func anAnswer(recorded: String) throws {
        try Recorded.check(PeerAnswer.self, json: recorded)
    }

    @Test func messages() throws {
        let body = ByteBuffer(string: "{}")
        #expect(PeerMessage.encode(raft: body) == Recorded.bytes("01 7b7d"))
        #expect(PeerMessage.encode(report: body) == Recorded.bytes("02 7b7d"))
        #expect(PeerMessage.encode(tokens: body) == Recorded.bytes("03 7b7d"))
        #expect(PeerMessage.encode(membership: body) == Recorded.bytes("04 7b7d"))
        #expect(PeerMessage.encode(rebuild: body) == Recorded.bytes("05 7b7d"))
        try Recorded.check(MembershipRecord.self, json: Self.record)
        try Recorded.check(RebuildRequestMessage.self, json: #"{"from": "db1", "bytesPerSecondMax": 1000}"#)
        try Recorded.check(cases: Role.self, "voter=voter witness=witness learner=learner")
        // What a proxy on a host of its own asks.
        try Recorded.check(
            NodeRoutingInfo.self,
            json: """
                {"cluster_id": "c1", "number": 2, "term": 6, "database": "replica", "address": "db2:3306", "lag_seconds": 0.5,
                "lease_ms": 9, "reason": "", "members": ["db1:8080"]}
                """)
    }

    @Test func tokensOfTheAPI() throws {
        let recorded = """
            {"tokens":[{"created":"2026-12-17T14:05:00Z","digest":"ab","id":"1","name":"ci","role":"write"},\
            {"created":"2026-12-17T14:05:00Z","digest":"cd","id":"2","name":"graphs","role":"read","seesNoRows":true}],"version":1}
            """
        let book = try APITokenRegistry(Data(recorded.utf8), now: Date(timeIntervalSince1970: 0))
        #expect(String(decoding: try book.encoded(), as: UTF8.self) == recorded)
        #expect(book.records.map(\.role) == [.write, .monitor], "earlier releases take the second for one that reads")
        try Recorded.check(cases: APIRole.self, "monitor=monitor read=read write=write admin=admin")
        try Recorded.check(
            JoinTokenStore.Entry.self,
            json: #"{"digest": "ab", "expires": 803217900, "node": "db2", "used_for": "cd", "used_by": "db2"}"#)
    }

    /// An INSERT as MariaDB wrote it, on a compressing line: alone and in a group.
    @Test func batchesOnFarLines() throws {
        let events = """
            +ugDa6IBAAAAKgAAAI8CAAAIAAMAAAAAAAAAAAAAAAwAAAAAAABl5KTl+ugDa6ABAAAAQQAAANACAAAAAGluc2VydCBpbnRvIGEudCB2YWx1
            ZXMgKDEsJ29uZScpLCgyLCd0d28nKazqHQ/66ANrEwEAAAAsAAAA/AIAAAAAEgAAAAAAAQABYQABdAACAw8CFAACM5QUSvroA2sXAQAAADMA
            AAAvAwAAAAASAAAAAAABAAID/AEAAAADb25l/AIAAAADdHdv6OgO6ProA2sQAQAAAB8AAABOAwAAAAADAAAAAAAAALlyHoc=
            """
        let body = ByteBuffer(bytes: try #require(Data(base64Encoded: events, options: .ignoreUnknownCharacters)))
        let entry = RaftLogEntry.transaction(GTID(domain: 0, server: 1, sequence: 3), events: body)
        let batch = try LogBatch.encode([entry], first: LSN(7), term: Term(5), codec: .none, appendedMs: 9)
        let head = """
            5753423102020000540000000100000007000000000000000500000000000000ee000000ee0000004133849d010000000900000000000000
            000000000100000003000000000000000300000000000000f391682400e900000001
            """
        try Recorded.check(
            batch.bytes,
            """
            57535431 \(head)
            fae8036ba2010000002a0000006502000008000300000000000000000000000c000000000000
            fae8036ba00100000041000000000000000000696e7365727420696e746f20612e742076616c7565732028312c276f6e6527292c28322c2774776f2729
            fae8036b13010000002c000000000000000000120000000000010001610001740002030f02140002
            fae8036b17010000003300000000000000000012000000000001000203fc01000000036f6e65fc020000000374776f
            fae8036b10010000001f0000000000000000000300000000000000
            """,
            write: { _, bytes in bytes = try SingleBatchWireCodec.write(batch, BinlogCRCPositionStripper.self) },
            read: { try SingleBatchWireCodec.read($0, bytesMax: 1_000, BinlogCRCPositionStripper.self).bytes })
        try Recorded.check(
            [batch.bytes],
            """
            57534731 01000000f4000000 \(head)
            fae8036ba2010000002a0000006502000008000300000000000000000000000c000000000000
            fae8036ba00100000041000000000000000000
            fae8036b13010000002c000000000000000000120000000000010001610001740002030f02140002
            fae8036b1701000000330000000000000000000112000000000001000203
            fae8036b10010000001f0000000000000000000300000000000000
            2a01020004020101020008020206696e7365727420696e746f20612e742076616c7565732028312c276f6e6527292c28322c2774776f2729
            fcfc010200000000000003036f6e6574776f
            """,
            write: { _, bytes in
                for part in try ColumnarBatchCodec.write([batch], ColumnarBinlogEncoder()) {
                    bytes.writeImmutableBuffer(part)
                }
            }, read: { try ColumnarBatchCodec.read($0, ColumnarBinlogDecoder.self).map(\.bytes) })
    }

    @Test func aStateOfALaterReleaseIsOneThatDoesNotServe() throws {
        let states = try JSONDecoder().decode(
            [DatabaseServingState].self, from: Data(#"["none", "replica", "napping"]"#.utf8))
        #expect(states == [.absent, .replica, .recovering])
    }
}
