import APIModel
import ClusterCore
import DataTransfer
import Foundation
import Logging
import MariaDBWire
import NIOCore
import NIOPosix
import Platform
import ReplicatedLog
import Replication
import Synchronization
import WANLink

/// Replaces this node's database by a copy of another member's, and remembers how that goes.
@NodeLoop
package final class Rebuild: NodeComponent {
    /// Written by the thread that copies.
    private final class Shown: Sendable { let progress = Mutex<RebuildProgress?>(nil) }

    package let environment: NodeEnvironment
    let consensus: Consensus
    let driver: DatabaseDriver
    private let shown = Shown()
    /// What an administrator asked for; nil once the database is replaced.
    package var requested: RebuildOptions?
    /// The id of the last request that the leader sent, or 0.
    package internal(set) var lastRequestID: UInt32 = 0
    /// Why the database is being replaced, or was last.
    var reason = ""
    /// Why the leader, or the configuration, lets nothing happen for now.
    package var obstacle: String?
    var mayHoldReplaced = true
    var removing: Task<Void, Never>?
    /// Waits for the leader's permission.
    package var asking: Task<Void, Never>?
    /// Whether the donor began the last attempt.
    private var hasBegun = false
    /// Whether the server was stopped for a copy, which has not taken its place yet. Only a copy helps then.
    private var isUnderWay = false
    private var requestedAt = ContinuousClock.now
    private static let requestLifetime = Duration.seconds(60)
    /// Whether the last failure says something about the copy. A donor may also be busy for a while.
    private var isTelling: Bool { hasBegun || ContinuousClock.now - requestedAt > Self.requestLifetime }
    package private(set) var copiedAt: String?
    package var ineffectiveCopies = IneffectiveCopies()
    private var failures = 0
    private var failedDonors: [NodeNumber] = []
    private var notBefore = ContinuousClock.now
    private var loggedAt = ContinuousClock.now

    package init(_ consensus: Consensus, _ driver: DatabaseDriver) {
        environment = consensus.environment
        self.consensus = consensus
        self.driver = driver
    }

    package var progress: MemberRebuildStatus? { shown.progress.withLock { $0?.record() } }
    var isDue: Bool { ContinuousClock.now >= notBefore }

    /// An administrator may have a good database replaced. While it still runs, the request is given up if this host cannot take the
    /// copy, and stays for a while if the donor is busy. Once it is stopped, any member may be the donor.
    package func failed() {
        if isUnderWay { requested?.from = nil } else if isTelling { requested = nil }
        postpone()
    }

    /// The next attempt waits for longer and longer, up to a minute.
    func postpone() {
        failures += 1
        notBefore = .now + .seconds(min(60, 1 << min(failures, 6)))
    }

    /// Forgets earlier failures: an administrator is waiting.
    func beginAnew() {
        shown.progress.withLock { $0 = nil }
        (failures, failedDonors, notBefore, requestedAt) = (0, [], .now, .now)
    }

    package func succeeded() {
        ineffectiveCopies.replaced(because: reason)
        mayHoldReplaced = true
        (requested, obstacle, failures, failedDonors, isUnderWay) = (nil, nil, 0, [], false)
    }

    func donor(among donors: [RebuildPolicy.Donor]) -> NodeNumber? {
        RebuildPolicy.Donor.best(donors, failed: failedDonors)
    }

    /// Copies `donor`'s data and puts it in the place of the server's.
    ///
    /// - Parameter stop: ends the server, once the donor has begun.
    func run(
        _ server: any DatabaseServer, from donor: Member, through lsn: LSN, stop: () async throws -> Void
    ) async throws {
        let receiver = try server.copyReceiver()
        shown.progress.withLock { $0 = RebuildProgress(donor: donor.id) }
        hasBegun = false
        do {
            let intake = CopyChannelReader()
            let channel = try await peers.transport.openCopy(from: donor.number, handler: intake)
            defer { channel.close(promise: nil) }
            let request = CopyRequest(through: lsn, bytesPerSecondMax: requested?.bytesPerSecondMax)
            try await channel.writeAndFlush(ByteBuffer(bytes: try request.message()))
            try await withTaskCancellationHandler {
                let beginning = try await BlockingThread.run("copy") { try receiver.begin(from: intake) }
                hasBegun = true
                try await BlockingThread.run("copy") { try server.check(beginning) }
                try await stop()
                isUnderWay = true
                try await BlockingThread.run("copy") { [shown] in
                    try server.makeRoom(for: beginning)
                    shown.progress.withLock { $0?.begin(beginning.dataBytes) }
                    try receiver.receive(
                        from: intake, progress: { bytes in shown.progress.withLock { $0?.copied(bytes) } },
                        received: { shown.progress.withLock { $0?.phase = .preparing } })
                }
            } onCancel: {
                channel.close(promise: nil)
            }
            try Task.checkCancellation()
            try await BlockingThread.run("copy") { try server.finishReplacing() }
            copiedAt = Date().formatted(Date.ISO8601FormatStyle(includingFractionalSeconds: true))
            shown.progress.withLock { $0 = nil }
        } catch {
            failedDonors = failedDonors.filter { $0 != donor.number } + [donor.number]
            if !Task.isCancelled, shown.progress.withLock({ $0?.phase == .preparing }) {
                ineffectiveCopies.couldNotPrepare("\(error)")
            }
            if isTelling {
                shown.progress.withLock { $0?.failure = "\(error)" }
            } else {
                logger.notice("the copy is tried again: \(error)")
                shown.progress.withLock { $0 = nil }
            }
            throw error
        }
    }

    /// Says how far the copy is, now and then.
    func report() {
        guard let progress, progress.failure == nil, ContinuousClock.now - loggedAt > .seconds(5) else { return }
        loggedAt = .now
        logger.notice("rebuilding the database: \(progress.description)")
    }
}

/// Copies that did not help. Then the files are not the cause, and another copy would only cost the members that are copied.
package struct IneffectiveCopies: Sendable {
    /// That never came to follow the log.
    private var count = 0
    private static let countMax = 2
    /// After which the same problem came back soon.
    private var problem = ""
    private var returns = 0
    private var copiedAt: ContinuousClock.Instant?
    private static let returnsMax = 3
    private static let soon = Duration.seconds(120)

    /// That arrived whole, and could not be made into a data directory.
    private var unusable = (count: 0, reason: "")
    private static let unusableMax = 3

    init() {}

    mutating func couldNotPrepare(_ reason: String) { unusable = (unusable.count + 1, reason) }

    /// - Parameter reason: why the database was replaced.
    mutating func replaced(because reason: String = "", at now: ContinuousClock.Instant = .now) {
        count += 1
        // Positions and times differ from one time to the next.
        let problem = reason.filter { !$0.isNumber }
        let isSame = problem == self.problem && copiedAt.map { now - $0 < Self.soon } ?? false
        (self.problem, returns, copiedAt) = (problem, isSame ? returns + 1 : 1, now)
    }

    package mutating func follows() { (count, unusable.count) = (0, 0) }

    /// Why no further copy is made for that reason, unless an administrator asks for it.
    func obstacle(for reason: String = "", at now: ContinuousClock.Instant = .now) -> String? {
        if count >= Self.countMax {
            return "\(count) copies of other members' databases did not work here either. Read mariadbd.err and check "
                + "database.server_options, then run `wolfscale rebuild NODE`"
        }
        if unusable.count >= Self.unusableMax {
            return "\(unusable.count) copies could not be prepared on this host (\(unusable.reason)). Correct that, "
                + "then run `wolfscale rebuild NODE`"
        }
        if returns >= Self.returnsMax, reason.filter({ !$0.isNumber }) == problem {
            return
                "\(returns) copies have not ended this problem, so the other members may have it, too. Correct what the message "
                + "names at the leader, then run `wolfscale rebuild NODE`"
        }
        return nil
    }
}
