import ClusterCore
import Probes
import Replication
import Testing

@testable import Galera

/// What `wolfscale bridge join` proposes.
@Suite struct SiteSetupSurveyTests {
    private func bridge(invited: String? = nil, logged: String = "1-10-50", bytes: UInt64 = 0) -> BridgeInvitation {
        var bridge = BridgeInvitation(
            name: "shop",
            agents: [
                .init(id: "a", site: "a", domain: 1), .init(id: "b", site: "b", domain: 2),
                .init(id: "w", site: "w", domain: nil),
            ],
            invited: invited, host: "a", isHostPrimary: true)
        bridge.summary = siteSummary(1, logged: logged)
        bridge.summary?.contents.bytes = bytes
        return bridge
    }

    @Test func aSiteGetsAGTIDDomainThatNobodyUses() {
        #expect(SiteSetupSurvey.numbering(of: siteSummary(0), in: bridge()) == (3, false))
        #expect(
            SiteSetupSurvey.numbering(of: siteSummary(0, logged: "4-7-1"), in: bridge(logged: "3-9-5")) == (5, false))
        #expect(SiteSetupSurvey.numbering(of: siteSummary(70), in: bridge()) == (70, false))
        #expect(SiteSetupSurvey.numbering(of: siteSummary(1), in: bridge()) == (3, true))
        #expect(SiteSetupSurvey.numbering(of: siteSummary(2), in: bridge(invited: "b")) == (2, false))
    }

    @Test func theDataDecidesBetweenCopySeedAndAdoption() {
        var empty = siteSummary(0)
        empty.contents = .empty
        #expect(SiteSetupSurvey.dataSource(of: empty, in: bridge()) == .copy)
        #expect(SiteSetupSurvey.dataSource(of: empty, in: bridge(bytes: 80 << 30)) == .seed)
        let replica = siteSummary(0, channels: [nativeChannel(from: "a", id: 10)])
        #expect(SiteSetupSurvey.dataSource(of: replica, in: bridge()) == .adoption)
        #expect(SiteSetupSurvey.dataSource(of: siteSummary(0, replicated: "1-10-40"), in: bridge()) == .adoption)
        #expect(SiteSetupSurvey.dataSource(of: siteSummary(0, logged: "0-5-9"), in: bridge()) == .otherData)
        #expect(SiteSetupSurvey.dataSource(of: siteSummary(2), in: bridge(invited: "b")) == .kept)
    }
}
