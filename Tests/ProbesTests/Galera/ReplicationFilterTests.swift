import Testing

@testable import Probes

@Suite struct ReplicationFilterTests {
    @Test func defaultsAreNoFilters() {
        let defaults = [
            "replicate_do_db": "", "slave_skip_errors": "OFF", "slave_exec_mode": "STRICT", "file": "binlog.1",
        ]
        #expect(ReplicationFilter.find(in: defaults, channel: ["Replicate_Do_DB": "", "Master_Host": "b"]).isEmpty)
    }

    @Test func eachFilterComesWithTheRemedyThatWorksForIt() {
        let found = ReplicationFilter.find(
            in: ["binlog_ignore_db": "shop", "slave_exec_mode": "IDEMPOTENT"], channel: ["Replicate_Ignore_DB": "crm"])
        #expect(found.map(\.name) == ["replicate_ignore_db", "slave_exec_mode", "binlog_ignore_db"])
        #expect(found[0].remedy.hasPrefix("remove wolfscale.replicate_ignore_db"))
        #expect(found[1].remedy.hasPrefix("run SET GLOBAL slave_exec_mode = STRICT"))
        #expect(found[2].remedy.hasSuffix("restart the node"))
        #expect(GaleraNodeAssessment(healthyNode { $0.filters = found }, expected: siteA).verdict == .degraded)
    }
}
