import ClusterCore
import Testing

@testable import DataTransfer
@testable import Galera
@testable import Verification

@Suite struct SiteDefinitionComparisonTests {
    @Test func onlyServerOwnedAndKeptAccountsMayDiffer() {
        let primary = SchemaAndGrantDefinitions([
            "account root@localhost: authentication": "one", "account old@%": "{}", "account both@%": "{}",
            "role PUBLIC": "{}", "database #mysql50#lost+found": "",
        ])
        let standby = SchemaAndGrantDefinitions([
            "account root@localhost: authentication": "another", "account monitor@%": "{}", "account root@%": "{}",
            "account monitor@%: rights on *.*": "PROCESS", "account both@%": "{locked}",
        ])
        let findings = CrossSiteSchemaComparison.classify(
            primary.differences(at: standby), keptAtPrimary: ["account old@%", "account root@%"],
            keptAtStandby: ["account monitor@%", "account both@%"])
        #expect(findings.kept.map(\.name) == ["account monitor@%", "account old@%"])
        #expect(findings.differences.map(\.name) == ["account both@%", "account root@%", "role PUBLIC"])
    }

    @Test func bucketsAreRequestedInBatchesThatFitAnAnswer() {
        let sums = [(1, 400), (1, 10), (2, 300), (3, 1), (4, 900)].map {
            ChecksumResult(item: "\($0.0)", rows: "\($0.1)", checksum: "0")
        }
        #expect(SchemaChecksumScope.batches(of: sums, limit: 700) == [[1, 2], [3], [4]])
        #expect(SchemaChecksumScope.batches(of: [], limit: 700) == [])
    }
}
