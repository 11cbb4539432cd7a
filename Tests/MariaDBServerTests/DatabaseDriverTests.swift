import ClusterCore
import ControlPlaneSupport
import DataTransfer
import Foundation
import MariaDBClient
import Platform
import Synchronization
import Testing

@testable import MariaDBServer

/// A server that starts but never accepts a connection, and records how it was stopped.
private final class UnreachableServer: DatabaseServer, RunningMariaDBHandle {
    let stops = Mutex<[String]>([])
    let startErrors = Mutex<[ServerControlError]>([])
    let administration = SQLConfiguration(address: .unix("/tmp/\(UUID()).sock"), user: "agent")
    let errorLog: ErrorLogTailer? = nil
    let schemaFiles: UnsyncedSchemaFiles? = nil
    let binlog: BinlogDirectory? = nil
    let agentAccount: AgentAccount? = nil
    let strictness = ServerRoleRequirements.strictness
    let runsEvents = false

    func start() throws -> MariaDBStartResult {
        if let error = startErrors.withLock({ $0.popLast() }) { throw error }
        return MariaDBStartResult(process: self, adopted: false, isNew: true)
    }

    func fence() { stops.withLock { $0.append("fence") } }
    func stop() { stops.withLock { $0.append("shutdown") } }
    func copySource(isPrimary: Bool) throws -> PhysicalCopyDonor.MariabackupSettings { throw CancellationError() }
    func copyReceiver() throws -> PhysicalCopyReceiver { throw CancellationError() }
    func check(_ copy: PhysicalCopyHeader) {}
    func makeRoom(for copy: PhysicalCopyHeader) {}
    func finishReplacing() {}
    func removeReplaced() {}
}

@NodeLoop
struct DatabaseDriverTests {
    private let server = UnreachableServer()

    private func withDriver(members: UInt16 = 3, _ test: @NodeLoop (MariaDBSupervisor) async throws -> Void)
        async throws
    {
        try await TestCluster.with(TestCluster.voters(members)) { cluster in
            try await test(MariaDBSupervisor(LocalDatabase(server, leadership: cluster.nodes[0].leadership)))
        }
    }

    /// I5
    @Test(arguments: [false, true])
    func aServerThatCannotBeQueriedIsFenced(agentExits: Bool) async throws {
        try await withDriver { driver in
            _ = try await driver.start()
            if agentExits { try await driver.stop() } else { try await driver.shutDown() }
            #expect(server.stops.withLock { $0 } == ["fence"])
        }
    }

    @Test func aStoredReplicaCheckpointKeepsItsFormatAndIsSuspect() throws {
        let stored = Data(#"{"applied":"0-2-42,7-1-3","place":{"begun":9,"file":"binlog.000001","offset":4}}"#.utf8)
        let checkpoint = try JSONDecoder().decode(GapFreeReplicaCheckpoint.self, from: stored)
        #expect(checkpoint.isSuspect && checkpoint.applied.position == GTIDPosition("0-2-42,7-1-3"))
        let encoder = JSONEncoder()
        encoder.outputFormatting = .sortedKeys
        #expect(try encoder.encode(checkpoint) == stored)
    }

    @Test func damagedFilesAreReportedUntilTheServerStarts() async throws {
        try await withDriver { driver in
            server.startErrors.withLock { $0 = [.damaged("ibdata1 is corrupt")] }
            _ = try? await driver.start()
            #expect(driver.damage == "ibdata1 is corrupt")
            _ = try await driver.start()
            #expect(driver.damage == nil)
            try await driver.kill()
            #expect(driver.control == nil)
        }
    }

    @Test(arguments: [1, 3] as [UInt16])
    func anEmptyDatabaseIsFlaggedUnlessItIsTheOnlyOne(members: UInt16) async throws {
        try await withDriver(members: members) { driver in
            _ = try await driver.start()
            #expect(driver.records.flags.contains(.isBlank) == (members > 1))
            try await driver.kill()
        }
    }
}
