import Replication
import Testing

@Suite struct GaleraDDLOrderTests {
    @Test(arguments: ["ALTER TABLE c ADD KEY (v)", "\n  alter\ttable `c` RENAME TO d"])
    func rowsDoNotWaitForAlterTable(statement: String) {
        #expect(!GaleraDDLOrder.canBeOvertaken(statement))
    }

    @Test(arguments: ["CREATE INDEX v ON c (v)", "RENAME TABLE c TO d", "/* ALTER TABLE */ DROP INDEX v ON c", ""])
    func rowsWaitForOtherDDL(statement: String) {
        #expect(GaleraDDLOrder.canBeOvertaken(statement))
    }
}
