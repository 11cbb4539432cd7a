import LabSupport
import Testing

@Suite struct FrozenAgentTests {
    @Test(.needs(.program("garbd")))
    func anAgentThatFreezesDuringABackupHoldsUpNoWrite() throws {
        let lab: FreezeLab = try FreezeLab(primaryNodes: 1)
        let freezes: [PlannedFreeze] = [
            PlannedFreeze(.logicalBackup, at: .readingInnoDB, for: .seconds(1)),
            PlannedFreeze(.physicalBackup, at: .stageBlockDDL, for: .seconds(1)),
        ]
        try BridgeTests.run(lab.bridge) { try lab.run(freezes, then: [], report: Lab.tell) }
    }
}
