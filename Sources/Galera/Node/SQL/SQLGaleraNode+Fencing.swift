import MariaDBClient
import Reconciler

/// The requests that decide whether the node takes writes.
extension SQLGaleraNode {
    package func fence() async throws(SQLError) {
        try await control.run(deadline: Self.fenceDeadline) { session throws(SQLError) in
            try EventSchedulerControl.switchEvents(on: false, session)
            try session.query("SET SESSION lock_wait_timeout=6")
            try session.query("SET GLOBAL read_only = ON")
            // The fence holds without this, and the node loses the flag before it takes production's writes.
            try? DrillFlag.set(false, session)
        }
        try fences.startGuard()
    }

    package func guardFence() async throws(SQLError) -> Bool { try await fences.checkGuard() }

    package func makeWritable(runsEvents: Bool, requiresLease: Bool) async throws(SQLError) {
        let isAllowed: SQL = requiresLease ? fences.lease?.isInForce ?? "FALSE" : "TRUE"
        try await control.run(deadline: Self.fenceDeadline) { session throws(SQLError) in
            try DrillFlag.set(false, session)
            try SQLFenceKeeper.makeWritable(runsEvents: runsEvents, while: isAllowed, session)
        }
    }

    package func openForDrill() async throws(SQLError) {
        try await control.run(deadline: Self.fenceDeadline) { session throws(SQLError) in
            try DrillFlag.set(true, session)
            try SQLFenceKeeper.makeWritable(runsEvents: false, while: "TRUE", session)
        }
    }

    package func disconnectClients() async throws(SQLError) {
        try await withNewSession(deadline: Self.fenceDeadline) { session throws(SQLError) in
            try session.query("SET SESSION sql_mode = 0")
            try session.query("BEGIN NOT ATOMIC \(ClientSessions.kill) END")
        }
    }

    package func readClock() async throws(SQLError) -> Duration { try await fences.readClock() }
    package func start(_ timer: LeaseTimer) async throws(SQLError) { try await fences.start(timer) }
}
