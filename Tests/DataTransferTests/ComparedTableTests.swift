import ClusterCore
import MariaDBClient
import Testing

@testable import DataTransfer

@Suite struct ComparedTableTests {
    private let table = TableChecksumQueries(
        schema: "shop", name: "a`b", columns: ["x", "y"],
        key: [.init(name: "x", isBinary: false), .init(name: "y", isBinary: true)])

    @Test func rangesAreWrittenSoThatTheIndexServes() {
        let text = table.checksum(of: .init(after: ["'1'", "0x02"], through: ["'3'", "0x04"]), run: "r", item: "0").text
        #expect(text.contains("`shop`.`a``b` FORCE INDEX (PRIMARY)"))
        #expect(text.contains("`x` >= '1' AND (`x` > '1' OR (`x` = '1' AND (`y` > 0x02)))"))
        #expect(text.contains("`x` <= '3' AND (`x` < '3' OR (`x` = '3' AND (`y` <= 0x04)))"))
        #expect(table.checksum(of: .init(), run: "r", item: "0").text.hasSuffix("WHERE TRUE"))
        #expect(table.boundary(of: .init(), rows: 10).text.hasSuffix("ORDER BY `x`, `y` LIMIT 9, 1"))
    }

    /// They must mean the same rows as the statements that store their results.
    @Test func snapshotsAreReadByTheSameRanges() {
        let range = TableChecksumQueries.Range(after: ["'1'", "0x02"], through: nil)
        let stored = table.checksum(of: range, run: "r", item: "0").text
        let read = table.sum(of: range).text
        #expect(read.hasPrefix("SELECT '', COUNT(*)"))
        #expect(stored.split(separator: "COUNT(*)").last == read.split(separator: "COUNT(*)").last)
        #expect(table.sums(of: range, rowsMax: 7).text.hasSuffix("ORDER BY `x`, `y` LIMIT 7"))
    }

    @Test func rowsThatDifferAreNamed() {
        func check(_ item: String, _ checksum: String) -> ChecksumResult {
            ChecksumResult(item: item, rows: "1", checksum: checksum)
        }
        let (one, other) = ([check("1", "a"), check("2", "b"), check("3", "c")], [check("1", "a"), check("3", "x")])
        #expect(ChecksumResult.differing(one, other, max: 10) == ["2", "3"])
        #expect(ChecksumResult.differing(one, one, max: 10) == [])
        // One list was cut: rows after its end may be there.
        #expect(ChecksumResult.differing(one, other, max: 3) == nil)
    }
}
