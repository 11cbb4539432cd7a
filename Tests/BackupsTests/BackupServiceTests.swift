import APIModel
import ClusterCore
import Config
import ControlPlaneSupport
import DataTransfer
import Foundation
import Jobs
import MariaDBClient
import Platform
import Reconciler
import ReplicatedLog
import Replication
import Synchronization
import Testing
import WANLink

@testable import Backups
@testable import MariaDBServer

/// Scheduling, failures and requests of backups, in virtual time.
@Suite(.timeLimit(.minutes(1))) @NodeLoop struct BackupServiceTests {
    @Test func aFailedBackupIsReportedAndRetriedAfterItsBackoff() async throws {
        try await BackupHost.with { host in
            host.database.failure = "disk error"
            await host.run(seconds: 2)
            #expect(host.coordinator.status?.failure == "the database could not be copied: disk error")
            #expect(host.service.failures == 1)

            host.database.failure = nil
            await host.run(seconds: 58)
            #expect(host.database.attempts == 1)
            #expect(host.coordinator.status?.failure != nil && host.coordinator.status?.lastCopy == nil)

            await host.run(seconds: 4)
            let status = try #require(host.coordinator.status)
            #expect(host.database.attempts == 2 && status.failure == nil && status.restorableSince != nil)
            let catalog = try host.service.configuration.openBackups()
            #expect(try BackupRestorePlan.find(.latest, in: catalog).copy.id == status.lastCopy)
        }
    }

    @Test func anUnreadableRecordOfATrialRestoreStopsNoBackup() async throws {
        try await BackupHost.with { host in
            await host.run(seconds: 3)
            // Unlike a missing permission, a folder in its place also stops root.
            try DurableFile.makeDirectory("\(host.folder)/\(BackupCatalog.trialName)")
            _ = try await host.coordinator.ask()
            await host.run(seconds: 5)
            #expect(host.database.attempts == 2 && host.service.failures == 0)
        }
    }

    @Test func aRequestSkipsTheBackoffOnce() async throws {
        try await BackupHost.with { host in
            host.database.failure = "disk error"
            await host.run(seconds: 2)
            _ = try await host.coordinator.ask()
            await host.run(seconds: 10)
            #expect(host.database.attempts == 2 && host.service.failures == 2)
        }
    }

    @Test func archivingResumesWhenTheDestinationIsBack() async throws {
        try await BackupHost.with { host in
            await host.run(seconds: 3)
            let archivedAt = try #require(host.coordinator.status?.loggedAt)
            try FileManager.default.moveItem(atPath: host.folder, toPath: host.folder + ".unmounted")
            await host.run(seconds: 6)
            try FileManager.default.moveItem(atPath: host.folder + ".unmounted", toPath: host.folder)
            #expect(host.coordinator.status?.failure?.contains("mounted") == true)
            await host.run(seconds: 6)
            #expect(host.coordinator.status?.failure == nil && host.coordinator.status?.loggedAt != archivedAt)
            #expect(host.database.attempts == 1)
        }
    }

    @Test func aFollowerWithWrongRowsLosesTheBackupsToAnother() async throws {
        try await TestCluster.with { cluster in
            let leader = try await cluster.startServers()
            let followers = cluster.nodes.filter { $0 !== leader }
            let coordinator = BackupCoordinator(leader.environment)
            leader.onReport = coordinator.fill
            for follower in followers { follower.onReport = { $0.canMakeBackups = true } }
            for (wrong, sound) in zip(followers, followers.reversed()) {
                var found = DataVerificationStatus()
                found.differences = [.init(node: wrong.identity.nodeID, table: "shop.t", keys: [])]
                leader.onReconcile = { [found] in coordinator.runPeriodicTasks(verification: found) }
                await cluster.clock.run(for: .seconds(3))
                #expect(BackupCoordinator(sound.environment).isAssignedHere)
            }
        }
    }

    /// DDL spoils a snapshot until its table has been read, so no other work may come first.
    @Test func aLogicalBackupReadsItsSnapshotBeforeItWaitsForAnythingElse() async throws {
        try await BackupHost.with { host in
            let site = FakeSite()
            host.database.site = site
            await host.run(seconds: 2)
            #expect(site.stepsBeforeTheDump.isEmpty)
            let status = try #require(host.coordinator.status)
            #expect(status.lastCopy != nil && status.restoreObstacle == "no server is installed")
        }
    }

    @Test func aLogicalBackupStopsReadingWhenItsPositionCannotBeFound() async throws {
        try await BackupHost.with { host in
            host.database.site = FakeSite(positionFailure: "the log lacks a write")
            await host.run(seconds: 2)
            let status = try #require(host.coordinator.status)
            #expect(status.lastCopy == nil && status.failure == "the log lacks a write")
        }
    }

    @Test func aLogicalBackupWhoseDumpFailsIsNotKept() async throws {
        try await BackupHost.with { host in
            host.database.site = FakeSite(dumpFailure: "a table is damaged")
            await host.run(seconds: 2)
            let status = try #require(host.coordinator.status)
            #expect(status.lastCopy == nil && status.failure == "a table is damaged")
        }
    }

    @Test func aRequestForABackupLastsUntilThereIsANewOne() async throws {
        try await TestCluster.with {
            $0.backup.destination = "/nonexistent"
        } _: { cluster in
            let leader = try await cluster.startServers()
            let follower = try #require(cluster.nodes.first { $0 !== leader })
            let coordinator = BackupCoordinator(leader.environment)
            leader.onReconcile = { coordinator.runPeriodicTasks() }
            @NodeLoop func reportBackup(_ id: String) async {
                follower.onReport = { report in
                    (report.canMakeBackups, report.backup) = (true, BackupStatus())
                    report.backup?.lastCopy = id
                }
                await cluster.clock.run(for: .seconds(2))
            }
            // The follower's clock is far ahead.
            await reportBackup("20991231-120000")
            _ = try await coordinator.ask()
            await reportBackup("20991231-120000")
            #expect(coordinator.requests.count == 1)
            await reportBackup("20991231-120100")
            #expect(coordinator.requests.isEmpty)
        }
    }
}

/// The only member of a cluster, which backs up into a temporary folder.
@NodeLoop private struct BackupHost {
    let clock: VirtualClock
    let folder: String
    let database: FakeJobDatabase
    let coordinator: BackupCoordinator
    let service: BackupService

    static func with(_ test: @NodeLoop (BackupHost) async throws -> Void) async throws {
        // In memory, because each stored object is synced.
        let folder = "/dev/shm/wolfscale-backups-\(UUID())"
        try DurableFile.makeDirectory(folder + "/backups")
        defer { try? FileManager.default.removeItem(atPath: folder) }
        try await TestCluster.with(TestCluster.voters(1)) {
            ($0.backup.destination, $0.backup.logIntervalSeconds) = (folder + "/backups", 5)
            $0.node.dataDirectory = folder
        } _: { cluster in
            let node = try await cluster.startServers()
            // The node stays leader without Raft's timer, whose ticks would take most of the test's time.
            node.consensus.stop()
            let (database, coordinator) = (FakeJobDatabase(), BackupCoordinator(node.environment))
            let service = try #require(BackupService(node.environment, database, coordinator))
            coordinator.own = service
            try await test(
                BackupHost(
                    clock: cluster.clock, folder: folder + "/backups", database: database, coordinator: coordinator,
                    service: service
                ))
        }
    }

    /// Reconciles once a second. Virtual time is stopped while jobs work on other threads.
    func run(seconds: Int) async {
        for _ in 0..<seconds {
            coordinator.runPeriodicTasks()
            await service.scheduler.waitUntilFinished()
            await service.baseBackup.job.waitUntilFinished()
            await clock.run(for: .seconds(1))
        }
    }
}

@NodeLoop private final class FakeJobDatabase: BackupCapableDatabase, PhysicalBackupSource {
    let isPrimary = true
    let isFitForBackup = true
    var site: FakeSite?
    var backupMethod: BackupMethod { site.map { .streamed($0) } ?? .physical(self) }
    let runner: SQLRunner? = nil
    let versionText: String? = "11.4.5"
    let disabledEvents: [String]? = []
    /// The error with which copies end.
    var failure: String?
    private var sockets: [BlockingFileDescriptor] = []

    deinit { for socket in sockets { socket.close() } }

    var attempts: Int { sockets.count }

    func openBackupCopy(isSpooled: Bool) -> DatabaseCopyResponse {
        let messages: [PhysicalCopyMessage] = [
            .begin(PhysicalCopyHeader(dataBytes: 3, version: "11.4.5")), .data([1, 2, 3]),
            failure.map { .failed(reason: $0) } ?? .end(PhysicalCopyTrailer(wasPrimary: true)),
        ]
        do {
            let (donor, receiver) = try BlockingFileDescriptor.socketPair()
            sockets.append(donor)
            for message in messages { try donor.write(PhysicalCopyCodec.encode(message)) }
            return .socket(receiver.number)
        } catch { return .refused("\(error)") }
    }
}

/// The source of one logical backup.
@NodeLoop private final class FakeSite: StreamedBackupSource {
    let unloggedWrites = ""
    private(set) var stepsBeforeTheDump: [String] = []
    /// With this error, the dump lasts until the stream is closed.
    private let positionFailure: String?
    private let dumpFailure: String?
    private nonisolated let hasDumped = Atomic(false)

    init(positionFailure: String? = nil, dumpFailure: String? = nil) {
        self.positionFailure = positionFailure
        self.dumpFailure = dumpFailure
    }

    func openStream(containing lsn: LSN) async throws -> BackupStream {
        let (dumping, closed) = (DispatchSemaphore(value: 0), DispatchSemaphore(value: 0))
        return BackupStream(
            isPhysical: false, dataBytes: 3, settings: [:],
            dump: { [positionFailure, dumpFailure] consume in
                self.hasDumped.store(true, ordering: .relaxed)
                dumping.signal()
                try consume([1, 2, 3])
                if let dumpFailure { throw DataTransferError(dumpFailure) }
                guard positionFailure != nil else { return }
                closed.wait()
                throw DataTransferError("the dump was interrupted")
            },
            end: { [positionFailure] in
                _ = try await BlockingThread.run("test") { dumping.wait(timeout: .now() + 20) }
                await self.record("waiting for the log")
                if let positionFailure { throw DataTransferError(positionFailure) }
                return lsn
            }, close: { closed.signal() })
    }

    func restoreObstacle(settings: [String: String], isPhysical: Bool) async throws -> String? {
        record("inspecting this host")
        return "no server is installed"
    }

    private func record(_ step: String) {
        if !hasDumped.load(ordering: .relaxed) { stepsBeforeTheDump.append(step) }
    }
}
