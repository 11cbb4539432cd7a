import APIModel
import ClusterCore
import MariaDBClient
import Platform
import Testing

@testable import Galera
@testable import Probes

func nativeChannel(from source: String, id: Int, isRunning: Bool = true, _ columns: [String: String] = [:])
    -> NativeChannel
{
    let row = [
        "Master_Host": source, "Master_Port": "3306", "Master_Server_Id": "\(id)",
        "Slave_SQL_Running": isRunning ? "Yes" : "No",
    ]
    return NativeChannel(row.merging(columns) { $1 })
}

/// A one-node site with data. Site 1 is `a:3306` with server id 10, and site 2 is `b:3306` with server id 20.
func siteSummary(
    _ domain: UInt32, channels: [NativeChannel] = [], replicas: [UInt32] = [], logged: String = "",
    replicated: String = ""
) -> SiteSummary {
    let node = NativeReplication(
        serverID: domain * 10, loggedServerID: domain * 10, channels: channels,
        replicas: replicas.map { AttachedReplica(serverID: $0, address: "replica:3306") })
    var seen = galeraNode(replicated: replicated)
    seen.domain = domain
    seen.binlogState = GTIDState(logged) ?? GTIDState()
    return SiteSummary(
        SiteTopology(domain: domain, nodes: [node.named(domain == 1 ? "a:3306" : "b:3306")]),
        contents: SiteContents(databases: ["shop"], tables: 1), nodes: [seen])
}

@Suite struct SiteSafetyTests {
    private func reloadObstacle(_ channel: NativeChannel) -> String? {
        SiteSafetyRules.obstacle(
            toReloading: siteSummary(2).topology, from: siteSummary(1, channels: [channel]).topology)
    }

    @Test(arguments: [true, false]) func everyChannelIntoTheSourceBlocksAReload(isRunning: Bool) {
        #expect(
            reloadObstacle(nativeChannel(from: "b", id: 0, isRunning: isRunning))?.contains("RESET SLAVE '' ALL")
                == true)
        let third = reloadObstacle(
            nativeChannel(from: "c", id: 30, isRunning: isRunning, ["Replicate_Ignore_Domain_Ids": "7, 9"]))
        #expect(third?.contains("IGNORE_DOMAIN_IDS=(2,7,9)") == true)
        #expect(third?.contains("START SLAVE") == isRunning)
    }

    @Test func onlyAFilterThatWorksIsProof() {
        for filter in [
            ["Replicate_Ignore_Domain_Ids": "2"], ["Replicate_Do_Domain_Ids": "3"],
            ["Replicate_Ignore_Server_Ids": "20"],
        ] {
            #expect(reloadObstacle(nativeChannel(from: "c", id: 30, filter)) == nil)
        }
        for filter in [["Replicate_Ignore_Domain_Ids": "2", "Using_Gtid": "No"], ["Replicate_Do_Domain_Ids": "2, 3"]] {
            #expect(
                reloadObstacle(nativeChannel(from: "c", id: 30, filter))?.contains("IGNORE_SERVER_IDS=(20)") == true)
        }
    }

    @Test func noAdviceFiltersOutAThirdServersOwnWrites() {
        #expect(
            reloadObstacle(nativeChannel(from: "c", id: 20, ["Using_Gtid": "No"]))?.contains("CHANGE MASTER") == false)
    }

    @Test func aNodeThatWasNeverSeenBlocksAReload() {
        var source = siteSummary(1).topology
        source.unsurveyed = ["a2:3306"]
        #expect(
            SiteSafetyRules.obstacle(toReloading: siteSummary(2).topology, from: source)?.contains("a2:3306") == true)
    }

    @Test func aSourceIsRecognisedOnlyByEvidenceThatAgrees() {
        func route(_ channel: NativeChannel, replicas: [UInt32]) -> SiteTopology.Route? {
            SiteTopology.Route.allCases.first {
                !siteSummary(2, channels: [channel]).topology.channels(
                    from: siteSummary(1, replicas: replicas).topology, by: [$0]
                )
                .isEmpty
            }
        }
        #expect(route(nativeChannel(from: "a", id: 10), replicas: []) == .direct)
        #expect(route(nativeChannel(from: "balancer", id: 10), replicas: [20]) == .direct)
        #expect(route(nativeChannel(from: "c", id: 30), replicas: [30]) == .relayed)
        #expect(route(nativeChannel(from: "c", id: 10), replicas: []) == .unknown)
        #expect(route(nativeChannel(from: "a", id: 30), replicas: []) == .unknown)
    }

    @Test func aSiteInProductionDoesNotJoinAsAStandby() {
        var (empty, busy) = (siteSummary(1), siteSummary(2))
        (empty.contents, busy.isTakingWrites) = (SiteContents(), true)
        let fed = siteSummary(1, channels: [nativeChannel(from: "b", id: 20)])
        for (var applicant, primary) in [(siteSummary(2), empty), (busy, siteSummary(1)), (siteSummary(2), fed)] {
            #expect(SiteSafetyRules.obstacle(toAdmitting: applicant, to: primary, of: "a") != nil)
            applicant.isWritable = false
            #expect(SiteSafetyRules.obstacle(toAdmitting: applicant, to: primary, of: "a") == nil)
        }
        #expect(SiteSafetyRules.obstacle(toAdmitting: siteSummary(2, replicated: "1-10-5"), to: fed, of: "a") == nil)
    }

    @Test func aChannelsNameCannotBecomeSQL() {
        #expect(
            nativeChannel(from: "a", id: 1, ["Connection_name": "x'\u{301}\\"]).quotedName.text == "'x''\u{301}\\\\'")
    }
}

@Suite struct SiteAdoptionPlanTests {
    private func plan(_ standby: SiteSummary, channel: String? = nil) throws -> SiteAdoptionPlan {
        try SiteAdoptionPlan(
            standby: standby, primary: siteSummary(1, logged: "0-10-50,1-10-100"),
            SiteAdoptionRequest(channel: channel),
            isNew: true)
    }

    private func refusal(_ standby: SiteSummary) -> String {
        do { return "\(try plan(standby).catchUpChannel(isInLog: false) as Any)" } catch { return "\(error)" }
    }

    private let stopped = nativeChannel(from: "a", id: 10, isRunning: false)

    @Test func aStoppedChannelIsStartedOnlyIfTheLogCannotContinue() throws {
        let plan = try plan(siteSummary(2, channels: [stopped], replicated: "1-10-90"))
        #expect(try plan.catchUpChannel(isInLog: true) == nil)
        #expect(try plan.catchUpChannel(isInLog: false)?.source == "a:3306")
    }

    @Test func ownWritesInASharedDomainAreNoPosition() throws {
        let plan = try plan(siteSummary(2, channels: [stopped], logged: "1-10-90,1-20-95", replicated: "1-10-90"))
        #expect(plan.received == GTID("1-10-90"))
        #expect(try plan.catchUpChannel(isInLog: true) != nil)
    }

    @Test func aNodeWithoutItsGTIDSettingsBlocksTheAdoption() {
        var standby = siteSummary(2, channels: [stopped])
        standby.unpreparedNodes = ["b2"]
        #expect(refusal(standby).contains("b2 has lost its GTID settings"))
    }

    @Test func whatEndsWithTheChannelIsNamedBeforehand() throws {
        var standby = siteSummary(2, channels: [nativeChannel(from: "a", id: 10, ["SQL_Delay": "3600"])])
        var primary = siteSummary(1, channels: [nativeChannel(from: "erp", id: 30)])
        primary.topology.nodes[0].waitsForOneReplica = true
        func plan() throws -> SiteAdoptionPlan {
            try SiteAdoptionPlan(standby: standby, primary: primary, SiteAdoptionRequest(), isNew: true)
        }
        let warnings = try plan().warnings.joined()
        #expect(warnings.contains("MASTER_DELAY = 3600") && warnings.contains("erp:3306"))
        standby.topology.nodes[0].acknowledgesCommits = true
        let error = try #require(throws: AgentError.self) { try plan() }
        #expect("\(error)".contains("on a:3306 run: SET GLOBAL rpl_semi_sync_master_enabled = OFF"))
    }

    @Test func anEmptySiteWithThePrimarysDomainIsNotUpToDate() throws {
        var standby = siteSummary(2, logged: "1-10-90")
        standby.contents = SiteContents()
        #expect(standby.isInUse)
        #expect(try !plan(standby).isPositionExact)
    }

    @Test func eachRefusalNamesTheWayOn() {
        #expect(refusal(siteSummary(2, channels: [stopped, stopped])).contains("Start the one that ran last"))
        #expect(refusal(siteSummary(2, replicated: "0-10-40")).contains("--from"))
        #expect(refusal(siteSummary(2)).contains("bridge reload") && !refusal(siteSummary(2)).contains("--from"))
    }

    @Test func channelsOfThirdServersStay() throws {
        let others = ["erp", "dr"].map { nativeChannel(from: $0, id: 30, ["Connection_name": $0]) }
        #expect(try plan(siteSummary(2, channels: others + [stopped])).inbound.map(\.name) == [""])
        #expect(refusal(siteSummary(2, channels: others)).contains("--channel"))
        let named = try plan(siteSummary(2, channels: others, replicated: "1-10-100"), channel: "dr")
        #expect(try named.catchUpChannel(isInLog: true)?.name == "dr", "a marker has to prove its origin")
    }
}
