import ClusterCore
import Config
import Jobs
import Logging
import NIOPosix
import Platform
import Replication

/// Switches the local server between syncing each commit and relying on the replicated log, as its
/// ``DurabilityMachine`` decides.
@NodeLoop
final class DurabilityController: UsesLocalDatabase, DurabilityBarrier {
    let database: LocalDatabase
    /// Until the server has started, it may be one that an earlier process of the agent left skipping syncs.
    private(set) var machine = DurabilityMachine(hasCheckpoint: true)
    /// Nil while no managed server runs.
    private var steps: DurabilitySteps?
    private lazy var job = jobs.makeJob("durability")
    /// What has kept the server from skipping syncs, and will until somebody acts.
    private var serverObstacle: String?
    /// Whether a poll has seen `innodb_undo_log_truncate` on since the server started. Checkpoints look less often.
    var truncatesUndo: Bool = false
    /// Whether the database is being copied. It skips no syncs meanwhile.
    var isDonor = false

    init(_ database: LocalDatabase) {
        self.database = database
        capture.barrier = self
        database.relay.barrier = self
    }

    private var isWanted: Bool { configuration.database.durability == .log }

    /// The durability that is in effect at the moment.
    var current: Configuration.Database.DurabilityMode { machine.checkpoint == nil ? .full : .log }

    /// Why the server keeps full durability although `log` is configured; nil if that is only temporary.
    var obstacle: String? {
        guard isWanted else { return nil }
        if cluster.isOnlyDatabase {
            return
                "the cluster has no other database to recover from. Add a member with a database, or remove the setting"
        }
        return truncatesUndo ? DurabilityStatements.undoTruncation : serverObstacle
    }

    // MARK: The server's process

    func serverStarted(adopted: Bool) async throws {
        let file = DurabilityCheckpointFile(paths: database.paths)
        let hasCheckpoint = try await threads.runIfActive { adopted && file.exists }
        (machine, steps, serverObstacle) = (
            DurabilityMachine(hasCheckpoint: hasCheckpoint), DurabilitySteps(database), nil
        )
        truncatesUndo = false
        database.relay.resume()
    }

    func serverStopping() {
        job.cancel()
        steps.take()?.close()
    }

    /// Call this only for a process that the agent has seen running.
    func serverExited() async {
        // A checkpoint in flight must not recreate the file afterwards.
        await job.waitUntilFinished()
        await server.syncAfterExit()
    }

    // MARK: Deciding

    /// - Parameter role: Nil unless the server is healthy and stays in its role.
    func reconcile(role: DurabilityMachine.Role?, applied: LSN) {
        let voters = cluster.others.filter(\.role.votes)
        let conditions = DurabilityMachine.Conditions(
            role: isWanted && !isDonor && !truncatesUndo && !cluster.isOnlyDatabase ? role : nil, applied: applied,
            replicaCheckpoints: voters.compactMap { cluster.recentReport(of: $0.number)?.replicaCheckpoint })
        machine.update(conditions, now: clock.now)
        runSteps()
    }

    func admits(through lsn: LSN) -> Bool {
        defer { runSteps() }
        return machine.admit(through: lsn, now: clock.now)
    }

    func waitForBarrier() async throws {
        guard job.isRunning else { throw ServerControlError.wrongState("the server is not running") }
        await job.waitUntilFinished()
        try Task.checkCancellation()
        if let failure = job.failure { throw ServerControlError.commandFailed("cannot sync the database: \(failure)") }
    }

    /// Returns when the server syncs each commit, as it must while its role changes, or when none is running.
    func requireFull() async throws {
        while steps != nil, !admits(through: cluster.isLeader ? cluster.committed : .zero) {
            try await waitForBarrier()
        }
    }

    /// Whether a power cut could not take `position` from the database.
    func isDurable(_ position: GTIDPosition) -> Bool {
        machine.isFull || steps?.stored?.position.covers(position) == true
    }

    // MARK: Acting

    private func runSteps() {
        guard machine.hasStep, let steps else { return }
        job.startIfDue { [self] in
            while let step = machine.beginStep() {
                let before = current
                do {
                    try await perform(step, steps)
                    machine.finishStep(succeeded: true, now: clock.now)
                } catch {
                    machine.finishStep(succeeded: false, now: clock.now)
                    if step == .barrier || Task.isCancelled { throw error }
                    if error is DurabilitySteps.Obstacle { serverObstacle = "\(error)" }
                    logger.debug("no durability checkpoint: \(error)")
                }
                if current != before { logger.debug("the database's durability is \(current) now") }
                if machine.isFull { database.relay.resume() }
            }
        } onFailure: { [database] in
            database.warnOnce(
                """
                cannot sync the database; DDL statements and role changes wait for that: \($0). The agent retries; \
                check the database's disk and mariadbd.err
                """)
        }
    }

    private func perform(_ step: DurabilityMachine.Step, _ steps: DurabilitySteps) async throws {
        switch step {
        case .barrier: try await steps.barrier()
        case .checkpoint(let checkpoint):
            try await steps.checkpoint(checkpoint) { machine.isBarrierPending }
            serverObstacle = nil
        }
    }
}
