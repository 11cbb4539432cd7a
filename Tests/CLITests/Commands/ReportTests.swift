import API
import APIModel
import ArgumentParser
import ClusterCore
import Foundation
import Platform
import Testing

@testable import CLI
@testable import Config
@testable import DataTransfer
@testable import Verification

@Suite struct ReportTests {
    @Test func progressReadsWell() {
        let catchUp = CatchUpProgress(
            entriesLeft: 12_345, bytesLeft: 512 << 20, bytesPerSecond: 11 << 20, etaSeconds: 46.2,
            bytesAtBegin: 1_024 << 20)
        #expect(
            PeerLinkStatusFormatter.progress(catchUp)
                == "[##########          ] 50 %, 12345 entries (512 MB) to go at 11 MB/s, about 47 s")
        var link = MemberLinkStatus(peer: "far", state: .up)
        (link.rttMS, link.compression, link.level, link.congestion, link.streams) = (80.5, "zstd", 7, "bbr", 4)
        (link.bytesRaw, link.bytesWire) = (100 << 20, 25 << 20)
        #expect(
            PeerLinkStatusFormatter.line(link) == "far: up, 80.5 ms, 4 streams, bbr, zstd level 7, sent 100 MB as 25 MB"
        )
    }

    @Test func columnsAreAligned() {
        var table = TextTable(["NAME", "N"], rightAligned: [1])
        table.add(["a", "1"])
        table.add(["long-name", "100"])
        #expect(table.render() == "NAME         N\na            1\nlong-name  100")
    }

    @Test func membersShowWhoLeads() {
        let member = Member(
            id: "db1", number: NodeNumber(1), role: .voter, site: "fra", address: "db1:7654", api: "db1:8080")
        let other = Member(id: "db2", number: NodeNumber(2), role: .witness, address: "db2:7654")
        let text = MemberListFormatter.render(
            ClusterStatus(
                leaderID: "db1", term: Term(7),
                members: [
                    MemberStatus(member, state: .active, matchLSN: LSN(9), appliedLSN: LSN(8), lastContactMS: 0),
                    MemberStatus(other, state: .offline),
                ]))
        let lines = text.split(separator: "\n")
        #expect(lines.count == 5)
        #expect(lines[0] == "Too few voters work: writes may wait. 1 of 2 members work.")
        #expect(lines[2].contains("leader") && lines[2].contains("fra"))
        #expect(lines[3].contains("witness") && lines[3].contains("offline") && lines[3].contains(" - "))
        #expect(lines[4] == "leader db1, term 7")
    }

    @Test func aStatusReadsLikeASentenceEach() {
        let status = NodeStatus(
            node: .init(id: "db1", number: NodeNumber(1), site: "fra", role: .voter),
            cluster: .init(name: "prod", id: "c-1"),
            raft: .init(state: "follower", term: Term(3), leaderID: nil, leaderAPI: nil),
            log: .init(first: LSN(1), last: LSN(9), durable: LSN(9), committed: LSN(8), applied: LSN(7)),
            database: .init(mode: "managed", state: "replica", endpoint: nil, gtid: "0-1-9", writable: false),
            lag: .init(entries: 1, seconds: 0.25), version: "9", problems: [Problem(.diskFull, reason: "look here")])
        let text = NodeStatusFormatter.render(status, isVerbose: true)
        #expect(text.contains("node      db1 (member 1, voter, site fra), version 9"))
        #expect(text.contains("raft      follower, term 3, no leader known"))
        #expect(text.contains("lag       unknown"))
        var following = status
        following.raft.leaderID = "db2"
        #expect(NodeStatusFormatter.render(following, isVerbose: true).contains("lag       1 entry, 0.3 s"))
        #expect(text.contains("warning   look here"))
    }

    @Test func infoHidesSecrets() throws {
        let configuration = try ConfigurationReader.read(
            text: "[node]\nid = \"a\"\n[database]\npassword = \"hidden-one\"\n")
        let text = ConfigurationFormatter.render(configuration)
        let json = try ConfigurationFormatter.json(configuration)
        #expect(!text.contains("hidden-one") && !json.contains("hidden-one"))
        #expect(text.contains("(set)") && text.contains("node.id"))
        let object = try JSONSerialization.jsonObject(with: Data(json.utf8)) as? [String: Any]
        let sections = object?["configuration"] as? [String: [String: Any]]
        #expect(sections?.count == SettingDefinition.sections.count)
        #expect(sections?["wal"]?["segment_size_mb"] as? Int == 64)
    }

    @Test func aDifferenceWhoseKeysAreNotKnownIsReportedAsItsRange() {
        let range = TableChecksumQueries.Range(after: ["'4711'", "0x01"], through: ["'4800'", "0x02"])
        #expect(range.keys(found: ["4712"]) == ["4712"])
        #expect(range.keys(found: []) == [])
        #expect(range.keys(found: nil) == ["4711,0x01…4800,0x02"])
        #expect(TableChecksumQueries.Range().keys(found: nil) == ["…"])
    }

    @Test func anOldBackupThatBecomesReadableAgainIsNotTheRequestedOne() throws {
        let askedAt = try Date("2027-01-04T17:00:35Z", strategy: .iso8601)
        var before = BackupStatus()
        func isOld(_ copy: String) -> Bool {
            BackupCommand.BackUpNow.predatesRequest(copy, before: before, askedAt: askedAt)
        }
        #expect(!isOld("20270104-165531"), "without a failure, only the member's clock can be behind")
        before.failure = "cannot read the destination"
        #expect(isOld("20270104-165531") && !isOld("20270104-170035"))
    }

    @Test func aForcedSwitchoverOutwaitsALeaderThatHasJustFailedButNotARefusal() async throws {
        func attempts(_ errors: [CLIError], for limit: Duration = .seconds(600)) async throws -> Int {
            var count = 0
            return try await SwitchoverCommand.repeatingWhileUnavailable(for: limit, every: .zero) {
                count += 1
                if count <= errors.count { throw errors[count - 1] }
                return count
            }
        }
        let (unreachable, refusal) = (CLIError("unreachable", isTemporary: true), CLIError("refused"))
        #expect(try await attempts([unreachable, CLIError("lost", isOutcomeUnknown: true)]) == 3)
        await #expect(throws: refusal) { try await attempts([unreachable, refusal]) }
        await #expect(throws: unreachable) { try await attempts([unreachable], for: .zero) }
    }

    @Test func aBackupIsNotGivenUpForAnOldFailure() {
        func counts(_ failure: String, hasBegun: Bool = false, after seconds: Int = 1) -> Bool {
            BackupCommand.BackUpNow.counts(failure, before: "no folder", hasBegun: hasBegun, after: .seconds(seconds))
        }
        #expect(!counts("no folder"))
        #expect(counts("no folder", after: 16) && counts("no folder", hasBegun: true) && counts("disk full"))
    }

    @Test(arguments: [["--json"], []])
    func aComparisonThatWasGivenUpIsNoSuccess(arguments: [String]) throws {
        let command = try VerifyCommand.parse(arguments)
        #expect(throws: (any Error).self) { try command.finish(DataVerificationStatus(failure: "the leader changed")) }
        #expect(throws: ExitCode.self) {
            try command.finish(
                DataVerificationStatus(differences: [
                    DataVerificationStatus.RowDifference(node: "db3", table: "s.t", keys: ["1"])
                ])
            )
        }
        #expect(throws: ExitCode.self) {
            try command.finish(
                DataVerificationStatus(definitions: [
                    .init(node: "db3", name: "role r1", leader: "{}", member: nil, text: "role r1 is missing at db3")
                ]))
        }
        try command.finish(DataVerificationStatus(tables: 1))
    }

    @Test func aComparisonOfABridgeNamesWhatWorksThere() {
        #expect(VerifyCommand.advice(isRepairing: false, ofBridge: true).contains("`wolfscale repair`"))
        #expect(VerifyCommand.advice(isRepairing: true, ofBridge: true).hasPrefix("to correct an account"))
        #expect(VerifyCommand.advice(isRepairing: false, ofBridge: false).contains("--repair"))
    }

    /// Members hear of it through the leader's reports, which may be of an earlier release.
    @Test func comparisonsOfEarlierReleasesCanBeRead() throws {
        let text = #"{"table":null,"tables":3,"skipped":[],"differences":[],"failure":null}"#
        let status = try JSONDecoder().decode(DataVerificationStatus.self, from: Data(text.utf8))
        #expect(status.tables == 3 && status.definitions == nil && !status.differs)
    }
}
