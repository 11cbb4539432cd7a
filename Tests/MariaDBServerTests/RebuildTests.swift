import APIModel
import ClusterCore
import Config
import ControlPlaneSupport
import DataTransfer
import Foundation
import NIOCore
import NIOPosix
import Platform
import Reconciler
import ReplicatedLog
import Replication
import Testing

@testable import MariaDBServer

/// Rebuilds in a cluster of three, in virtual time. (I14)
@Suite(.timeLimit(.minutes(1))) @NodeLoop struct RebuildTests {
    @Test func aRequestedRebuildCopiesTheOtherFollower() async throws {
        try await withMembers { leader, member, other in
            try leader.requestRebuild(of: member)
            try await member.finishAttempt()
            try await member.cluster.settle()
            #expect(member.node.server.actions.suffix(4) == [.rebuild, .start, .inspect, .follow])
            #expect(member.replacements == 1 && other.copiesSent == 1 && leader.copiesSent == 0)
            #expect(member.rebuild.requested == nil && member.rebuild.progress == nil && member.rebuild.copiedAt != nil)
        }
    }

    @Test func oneDatabaseIsRebuiltAtATime() async throws {
        try await withMembers { leader, member, other in
            try leader.requestRebuild(of: member)
            try leader.requestRebuild(of: other)
            // Longer than the leader remembers its permit.
            await member.cluster.clock.run(for: .seconds(8))
            #expect(member.node.server.state == .rebuilding && other.roleState == .replica)
            #expect(other.rebuild.obstacle?.contains("one database is rebuilt at a time") == true)
            try await member.finishAttempt()
            try await other.finishAttempt()
            #expect(member.replacements == 1 && other.replacements == 1)
        }
    }

    @Test func aDamagedDatabaseIsKeptUntilAnotherGoodCopyExists() async throws {
        try await withMembers { leader, member, other in
            (leader.isStalled, other.isStalled) = (true, true)
            await member.cluster.clock.run(for: .seconds(1))
            member.damage = "a page is corrupt"
            await member.cluster.clock.run(for: .seconds(3))
            #expect(member.rebuild.obstacle == "no other member has a database that could be copied")
            #expect(member.roleState == .replica)
            leader.isStalled = false
            try await member.finishAttempt()
            #expect(member.replacements == 1 && leader.copiesSent == 1)
        }
    }

    @Test func onlyAnAdministratorReplacesTheDataOfADelayedMember() async throws {
        let membership = TestCluster.voters(3).setting(TestCluster.member(4, .learner))
        try await TestCluster.with(membership) { configuration in
            if configuration.node.role == .learner { configuration.replication.delaySeconds = 100 }
        } _: { cluster in
            let node = try await cluster.startServers()
            let members = cluster.nodes.map { FakeMember($0, in: cluster) }
            defer { for member in members { member.cleanUp() } }
            let leader = try #require(members.first { $0.node === node })
            let delayed = members[3]
            await cluster.clock.run(for: .seconds(1))
            delayed.damage = "a page is corrupt"
            await cluster.clock.run(for: .seconds(10))
            #expect(delayed.rebuild.obstacle?.contains("is delayed") == true && delayed.roleState == .replica)
            try leader.requestRebuild(of: delayed)
            try await delayed.finishAttempt()
            #expect(delayed.replacements == 1)
        }
    }

    /// `wolfscale rebuild` gives up as soon as the member reports a failure.
    @Test(arguments: [false, true])
    func anInterruptedCopyIsRetriedAndReportedOnlyIfItsDonorWasNamed(isNamed: Bool) async throws {
        try await withMembers { leader, member, other in
            other.copyFailure = "the donor's database is changing its role"
            try leader.requestRebuild(of: member, from: isNamed ? other : nil)
            try await member.finishAttempt()
            #expect(member.replacements == 0)
            #expect((member.rebuild.progress?.failure != nil) == isNamed)
            try await member.finishAttempt()
            #expect(member.replacements == 1 && other.copiesSent == 1 && leader.copiesSent == 1)
        }
    }

    @Test func copiesThatKeepFailingAreReportedAndBackOff() async throws {
        try await withMembers { leader, member, other in
            (leader.copyFailure, other.copyFailure) = ("disk error", "disk error")
            try leader.requestRebuild(of: member)
            for _ in 1...2 { try await member.finishAttempt() }
            #expect(member.rebuild.progress?.failure?.hasSuffix("disk error") == true)
            let failedAt = member.cluster.clock.now
            other.copyFailure = nil
            try await member.finishAttempt()
            #expect(member.replacements == 1 && member.cluster.clock.now - failedAt >= .seconds(4))
        }
    }

    @Test func aLostRequestIsResentAndCarriedOutOnce() async throws {
        try await withMembers { leader, member, _ in
            member.node.isIsolated = true
            try leader.requestRebuild(of: member)
            member.node.isIsolated = false
            try await member.finishAttempt()
            await member.cluster.clock.run(for: .seconds(3))
            #expect(member.replacements == 1 && member.roleState == .replica && member.rebuild.requested == nil)
        }
    }

    /// Passes the leader and its two followers to `test`.
    private func withMembers(_ test: @NodeLoop (FakeMember, FakeMember, FakeMember) async throws -> Void) async throws {
        try await TestCluster.with { cluster in
            let leader = try await cluster.startServers()
            let members = ([leader] + cluster.nodes.filter { $0 !== leader }).map { FakeMember($0, in: cluster) }
            defer { for member in members { member.cleanUp() } }
            await cluster.clock.run(for: .seconds(1))
            try await test(members[0], members[1], members[2])
        }
    }
}

/// Connects `ReplicaRebuild` and `RebuildPermits` to a test node, and stands in for its data files.
@NodeLoop private final class FakeMember: RebuildableDatabase, ReplaceableDataDirectory {
    let node: TestNode
    let cluster: TestCluster
    private(set) lazy var rebuild = ReplicaRebuild(node.consensus, self)
    var damage: String?
    var isStalled = false
    /// The error with which the copies end that this member sends.
    var copyFailure: String?
    private(set) var replacements = 0

    private let permits: RebuildPermits
    private var pendingAttempt: CheckedContinuation<Void, Never>?
    private var sockets: [BlockingFileDescriptor] = []
    /// In memory, because the receiver syncs the whole file system.
    private nonisolated let folder = "/dev/shm/wolfscale-rebuild-\(UUID())"

    init(_ node: TestNode, in cluster: TestCluster) {
        self.node = node
        self.cluster = cluster
        permits = RebuildPermits(node.environment)
        node.onReconcile = { [self] in
            rebuild.runIfNeeded()
            permits.resendRequests()
        }
        node.onReport = { [self] report in
            report.rebuildRequest = rebuild.lastRequestID
            if isStalled { report.database = .stalled }
        }
        node.onMessage = { if case .rebuild(let options) = $0 { self.rebuild.request(options) } }
        node.onRequest = { [permits] request in
            guard case .rebuild(let id, let isWanted) = request else { return nil }
            return permits.answer(toRebuild: id, isWanted: isWanted)
        }
        node.onCopy = sendCopy
        node.server.onAction = { [self] action in
            guard action == .rebuild else { return nil }
            await withCheckedContinuation { pendingAttempt = $0 }
            try await rebuild.replaceDatabase {}
            return nil
        }
        node.server.onNotice = { [self] notice in
            if notice.kind == .rebuilt { rebuild.succeeded() }
            if notice.kind == .rebuildFailed { rebuild.failed() }
        }
    }

    var copiesSent: Int { sockets.count }

    func requestRebuild(of member: FakeMember, from donor: FakeMember? = nil) throws {
        let request = MemberRebuildRequest(from: donor?.node.identity.nodeID, rateMB: nil)
        _ = try permits.askForRebuild(id: member.node.identity.nodeID, request)
    }

    /// Advances time until this member may rebuild, and then runs the copy with time stopped.
    func finishAttempt() async throws {
        try await cluster.wait("a rebuild starts") { pendingAttempt != nil }
        pendingAttempt.take()?.resume()
        await node.server.reconciler.waitForAction()
        await cluster.clock.run(for: .milliseconds(100))
    }

    func cleanUp() {
        for socket in sockets { socket.close() }
        try? FileManager.default.removeItem(atPath: folder)
    }

    private func sendCopy(to handler: any ChannelHandler & Sendable) async throws -> any Channel {
        let (donor, receiver) = try BlockingFileDescriptor.socketPair()
        sockets.append(donor)
        let messages: [PhysicalCopyMessage] = [
            .begin(PhysicalCopyHeader(dataBytes: 0, version: "11.4.5")),
            copyFailure.map { .failed(reason: $0) } ?? .end(PhysicalCopyTrailer(wasPrimary: false)),
        ]
        for message in messages { try donor.write(PhysicalCopyCodec.encode(message)) }
        return try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .channelInitializer { $0.pipeline.addHandler(handler) }.withConnectedSocket(receiver.number).get()
    }

    // MARK: RebuildableDatabase

    let stoppedAt: String? = nil
    let doubt: DataIntegrityRisk? = nil
    let hasExported = false
    let hasAbandonedWrites = false
    var files: any ReplaceableDataDirectory { self }
    var roleState: DatabaseRoleState { node.server.reconciler.machine.state }
    var appliedLSN: LSN { node.server.appliedLSN }
    func handle(_ event: DatabaseRoleInput) { node.server.reconciler.handle(event) }
    func trust() {}
    func exportOrphans() {}
    func recordReplacement(holding position: GTIDPosition) { (damage, replacements) = (nil, replacements + 1) }

    nonisolated func copyReceiver() -> PhysicalCopyReceiver {
        PhysicalCopyReceiver(
            directory: folder, backupProgram: "/bin/true", unpackProgram: "/bin/true", log: folder + "/log")
    }
    nonisolated func check(_ copy: PhysicalCopyHeader) {}
    nonisolated func makeRoom(for copy: PhysicalCopyHeader) {}
    nonisolated func finishReplacing() {}
    nonisolated func removeReplaced() {}
}
