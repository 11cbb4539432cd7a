import ClusterCore
import Testing

/// What a killed server may lack although its binary log names it. (I13)
@Suite struct CrashRepairPlannerTests {
    private static let nothing = CrashRepairPlanner.ObservedServerState(preparedBranches: [], tables: [])

    private func changes(_ all: CrashUnsafeChange...) -> CrashRepairPlanner {
        var lost = CrashRepairPlanner()
        for (index, change) in all.enumerated() { lost.add(change, of: gtid(index + 1)) }
        return lost
    }

    private func gtid(_ sequence: Int) -> GTID { GTID(domain: 0, server: 1, sequence: UInt64(sequence)) }

    @Test func accountsAndRoutinesAreRepeatedInTheirOrder() {
        let lost = changes(.account, .routine(schema: "shop"), .tablesDefined([]), .account)
        #expect(!lost.isEmpty)
        #expect(lost.repairs(Self.nothing) == [.apply(gtid(1)), .apply(gtid(2)), .apply(gtid(4))])
        #expect(changes(.tablesDefined([]), .schemaDropped("shop")).isEmpty)
    }

    @Test func aRoutineDoesNotComeBackInANewSchema() {
        let lost = changes(.routine(schema: "shop"), .schemaDropped("shop"), .routine(schema: "shop"))
        #expect(lost.repairs(Self.nothing) == [.apply(gtid(3))])
    }

    @Test func aFilledTableIsMadeAgainOnlyIfItWasNeverThere() {
        let table = TableName(schema: "shop", name: "copy")
        #expect(changes(.tableFilled(table)).repairs(Self.nothing) == [.apply(gtid(1))])
        let there = CrashRepairPlanner.ObservedServerState(preparedBranches: [], tables: [table])
        #expect(changes(.tableFilled(table)).repairs(there) == [])
        #expect(changes(.tableFilled(table), .tablesDefined([table])).repairs(Self.nothing) == [])
        #expect(changes(.tableFilled(table), .schemaDropped("shop")).repairs(Self.nothing) == [])
        #expect(changes(.tableFilled(table), .tableFilled(table)).repairs(Self.nothing) == [.apply(gtid(2))])
    }

    @Test func branchesEndAsTheLogSays() {
        let prepared = CrashRepairPlanner.ObservedServerState(preparedBranches: ["a"], tables: [])
        #expect(changes(.branchPrepared("a")).repairs(prepared) == [])
        #expect(changes(.branchPrepared("a")).repairs(Self.nothing) == [.prepare(gtid(1))])
        for commits in [true, false] {
            let ended = changes(.branchPrepared("a"), .branchEnded("a", commits: commits))
            #expect(ended.repairs(prepared) == [.end(branch: "a", commits: commits)])
            #expect(ended.repairs(Self.nothing) == [])
        }
    }

    @Test func aStatementThatTheReplicaCompletedIsCertainAndEarlierAccountsAreNotRepeated() {
        let lost = changes(.account, .accountUncertain, .account)
        var found = Self.nothing
        found.completed = GTIDPosition([gtid(1)])
        #expect(lost.plan(found).uncertain == [gtid(2)])
        found.completed = GTIDPosition([gtid(2)])
        #expect(lost.repairs(found) == [.apply(gtid(3))])
    }

    @Test func ifNobodyCanTellOnlyACopyHelps() {
        #expect(changes(.account, .accountUncertain).repairs(Self.nothing) == nil)
        let reused = changes(.branchPrepared("a"), .branchEnded("a", commits: true), .branchPrepared("a"))
        #expect(reused.repairs(CrashRepairPlanner.ObservedServerState(preparedBranches: ["a"], tables: [])) == nil)
        #expect(reused.repairs(Self.nothing) == [.prepare(gtid(3))])
    }
}

extension CrashRepairPlanner {
    /// Nil if a transaction is uncertain.
    fileprivate func repairs(_ found: ObservedServerState) -> [Repair]? {
        plan(found).uncertain.isEmpty ? plan(found).repairs : nil
    }
}
