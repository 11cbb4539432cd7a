import APIModel
import ClusterCore
import Proxy
import Testing

@testable import StandaloneProxy

/// Routing at site 1 of a Galera bridge.
@Suite struct BridgeRouteTests {
    private var table: ProxyRoutingTable = .init(.init(localAPI: "agent1"))

    private func at(_ seconds: Int) -> Instant { .zero + .seconds(1_000 + seconds) }

    private func node(_ host: String) -> BackendAddress { .tcp(host: host, port: 3306) }

    private mutating func report(
        _ site: UInt16, _ state: String, on host: String? = nil, term: UInt64 = 5, at time: Int = 0,
        leaseMS: UInt32? = nil, isResuming: Bool = false, drain: UInt32? = nil
    ) {
        var route = NodeRoutingInfo(
            clusterID: "c", number: NodeNumber(site), node: "agent\(site)", term: Term(term), database: state,
            address: host.map { "\($0):3306" }, lagSeconds: 0, drain: drain)
        route.site = .init(
            domain: UInt32(site), leads: ["primary", "promoting"].contains(state), isResuming: isResuming,
            leaseMS: leaseMS)
        let objection = table.record(.init(route: route, askedAt: at(time), roundTrip: .zero), from: "agent\(site)")
        #expect(objection == nil)
    }

    private mutating func view(_ time: Int) -> ProxyClusterView { table.view(now: at(time)) }

    @Test mutating func sessionsAreNotDisturbedByARestartOfThePrimarySitesAgent() {
        report(1, "primary", on: "a1")
        let before = view(0)
        #expect(before.leader?.address == node("a1"))
        #expect(view(600) == before)
        #expect(table.lease(now: at(600)) > .zero)
        report(1, "promoting", term: 6, at: 601, isResuming: true)
        #expect(view(601) == before)
        report(1, "primary", on: "a1", term: 6, at: 602)
        #expect(view(602) == before)
        report(1, "primary", on: "a2", term: 6, at: 603)
        #expect(view(603).leader == .init(address: node("a2"), epoch: 2))
    }

    @Test mutating func theRouteExpiresWithTheSitesLease() {
        report(1, "primary", on: "a1", leaseMS: 30_000)
        report(2, "replica", on: "b1", term: 6, at: 20)
        report(1, "recovering", term: 6, at: 29, leaseMS: 0, isResuming: true)
        #expect(view(29).leader?.address == node("a1"))
        let expired = view(30)
        #expect(expired.leader == nil && expired.reason.contains("lease") && table.bridge.leaseExpiry == at(30))
    }

    @Test mutating func aFencedSiteGetsNoWritesEvenIfItsAgentRestarts() {
        report(1, "primary", on: "a1")
        report(1, "fencing", at: 1)
        report(1, "primary", on: "a1", at: 0)
        #expect(view(1).leader == nil)
        report(1, "recovering", at: 2, isResuming: true)
        #expect(view(2).leader == nil)
    }

    @Test mutating func aTakeoverOutranksTheOldPrimaryForGood() {
        report(1, "primary", on: "a1")
        report(2, "promoting", term: 6, at: 1)
        #expect(view(1).leader == nil)
        report(2, "primary", on: "b1", term: 6, at: 2)
        report(1, "primary", on: "a1", at: 60)
        #expect(view(60).leader?.address == node("b1"))
    }

    @Test mutating func aDrainEndsWithItsAgent() {
        report(1, "primary", on: "a1", drain: 7)
        #expect(view(0).drain == 7)
        #expect(view(4).leader?.address == node("a1"))
    }

    @Test mutating func onlyTheOwnSiteIsReadAsAReplica() {
        report(2, "primary", on: "b1")
        report(3, "replica", on: "c1")
        report(1, "replica", on: "a1")
        #expect(view(0).replicas == [.init(address: node("a1"))])
        #expect(view(0).bridgedDomains == [2, 3])
        report(3, "replica", on: "c1", at: 4)
        #expect(view(4).replicas.isEmpty)
    }
}
