import LabSupport
import Testing

/// `scripts/chaos.sh copies` runs more seeds, and MariaDB's own test files.
@Suite(.serialized) struct CopyDifferentialTests {
    @Test func aCopyBySQLBehavesLikeItsSource() throws { try CopyDifferential(seed: 1).run() }
    @Test func aPhysicalCopyBehavesLikeItsSource() throws { try CopyDifferential(seed: 2).run() }
}
