import ClusterCore
import Testing

struct DurabilityMachineTests {
    private var machine = DurabilityMachine()
    private var now = Instant.zero

    @discardableResult
    private mutating func tick(
        _ role: DurabilityMachine.Role?, applied: UInt64, replicas: [UInt64] = [], succeeds: Bool = true
    ) -> DurabilityMachine.Step? {
        now = now + .seconds(10)
        machine.update(.init(role: role, applied: LSN(applied), replicaCheckpoints: replicas.map { LSN($0) }), now: now)
        defer { machine.finishStep(succeeded: succeeds, now: now) }
        return machine.beginStep()
    }

    /// D1
    @Test mutating func aStatementWaitsForTheBarrierEvenDuringTheFirstCheckpoint() {
        machine.update(.init(role: .replica, applied: LSN(5), replicaCheckpoints: []), now: now)
        _ = machine.beginStep()
        var admitted = [machine.admit(through: LSN(6), now: now)]
        machine.finishStep(succeeded: true, now: now)
        #expect(machine.replicaCheckpoint == nil)
        var steps = [tick(.replica, applied: 5, succeeds: false)]
        admitted.append(machine.admit(through: LSN(6), now: now))
        steps.append(tick(.replica, applied: 5))
        admitted.append(machine.admit(through: LSN(6), now: now))
        #expect(admitted == [false, false, true])
        // The statement is still being applied.
        steps.append(tick(.replica, applied: 5))
        #expect(steps == [.barrier, .barrier, nil])
        tick(.replica, applied: 6)
        #expect(machine.replicaCheckpoint == LSN(6))
    }

    /// D2
    @Test mutating func theLogIsKeptFromTheLastCheckpoint() {
        #expect(machine.durableLSN(applied: LSN(9)) == LSN(9))
        tick(.replica, applied: 5)
        #expect(machine.durableLSN(applied: LSN(9)) == LSN(5))
        tick(.replica, applied: 9, succeeds: false)
        #expect(machine.durableLSN(applied: LSN(9)) == LSN(5))
        #expect(DurabilityMachine(hasCheckpoint: true).durableLSN(applied: LSN(9)) == .zero)
    }

    /// D3
    @Test mutating func aPrimaryNeedsAReplicaThatHasStoredItsLastBarrier() {
        _ = machine.admit(through: LSN(7), now: now)
        tick(.primary, applied: 8)
        tick(.primary, applied: 8, replicas: [6])
        #expect(machine.isFull)
        tick(.primary, applied: 8, replicas: [6, 7])
        #expect(machine.checkpoint?.lsn == LSN(8) && machine.replicaCheckpoint == nil)
        let step = tick(.primary, applied: 9, replicas: [6])
        #expect(step == .barrier && machine.isFull)
    }
}

struct EnginePositionResolverTests {
    private func resolve(_ file: String, _ offset: UInt64, later: [(String, UInt64)]) -> LSN? {
        var resolver = EnginePositionResolver(
            recorded: SourceBinlogPosition(file: file, offset: offset), checkpoint: LSN(10),
            end: SourceBinlogPosition(file: "binlog.100002", offset: 500))
        for (index, (file, offset)) in later.enumerated() {
            resolver.add(SourceBinlogPosition(file: file, offset: offset), at: LSN(11) + index)
        }
        return resolver.position
    }

    private let later: [(String, UInt64)] = [("binlog.100002", 700), ("binlog.100003", 400), ("binlog.100003", 700)]

    @Test func theCoordinatesOfALoggedTransactionAreItsPosition() {
        #expect(resolve("binlog.100002", 700, later: later) == LSN(11))
        #expect(resolve("binlog.100003", 400, later: later) == LSN(12))
    }

    @Test func earlierCoordinatesMeanTheCheckpoint() {
        #expect(resolve("binlog.100002", 500, later: later) == LSN(10))
        #expect(resolve("binlog.000900", 9_000, later: later) == LSN(10))
        #expect(resolve("", 0, later: later) == LSN(10))
    }

    @Test func anythingElseIsUncertain() {
        #expect(resolve("binlog.100002", 600, later: later) == nil)
        #expect(resolve("binlog.100003", 900, later: later) == nil)
        #expect(resolve("mysql-bin.000001", 4, later: later) == nil)
        #expect(resolve("binlog.100002", 700, later: [("binlog.100002", 700), ("binlog.000001", 400)]) == nil)
        #expect(resolve("binlog.999999", 7, later: [("binlog.999999", 7), ("binlog.1000000", 400)]) == nil)
    }
}
