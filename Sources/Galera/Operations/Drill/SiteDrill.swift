import APIModel
import ClusterCore
import Config
import Foundation
import Jobs
import Logging
import MariaDBClient
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication
import WANLink

/// Makes a standby site writable for a test, and later discards all that the test has written. (B10, decision 68)
///
/// The ``DrillRecord`` says which step is next, so a drill continues after a restart. ``DrillSteps`` has the steps.
@NodeLoop
final class SiteDrill: SiteOperationSteps, GaleraSiteComponent {
    let progress: OperationProgress = OperationProgress()
    /// A site must not be left with test data, so a drill never gives up.
    let attemptsMax: Int = .max
    private let runner: SiteOperationRunner
    private let channel: BridgeReplicaChannel
    private let steps: DrillSteps
    /// Nil in a simulation, which has no sockets.
    private let listener: DrillListener?
    /// The step of the last attempt that failed.
    private var failedStep: DrillStatus.State?

    private static let takeoverWaitMax: Duration = .seconds(30)
    private static let openingsMax: Int = 3

    init(_ runner: SiteOperationRunner, _ channel: BridgeReplicaChannel, steps: DrillSteps, listener: DrillListener?) {
        self.runner = runner
        self.channel = channel
        self.steps = steps
        self.listener = listener
    }

    var site: GaleraSite { channel.site }

    private var state: DrillStatus.State { steps.record.status.state }
    private var failure: String? { failedStep == state ? progress.failure : nil }

    var deadline: Date? { steps.record.expiry }

    var operation: SiteOperation {
        switch state {
        case .preparing, .open: .drill(.testing)
        case .discarding: .drill(failure == nil ? .discarding : .stuck)
        case .catchingUp, .comparing, .finished, .none: .drill(.finishing)
        }
    }

    private var isStuck: Bool { operation == .drill(.stuck) }

    var status: DrillStatus {
        var status: DrillStatus = steps.record.status
        // A command waits for the endpoints, so they come with the address, or with the reason why there is none.
        let isListenerDue: Bool = listener.map { $0.address == nil && failure == nil } ?? false
        if state == .open, !isListenerDue, site.usableNodes.allSatisfy(\.isWritable) {
            status.address = listener?.address?.description
            status.endpoints = site.usableNodes.map(\.name)
        }
        status.secondsLeft = steps.secondsLeft
        status.failure = failure ?? status.failure
        if isStuck { status.failure?.append("; `wolfscale status` shows what to do") }
        if state == .catchingUp { status.failure = status.failure ?? site.state.trouble.map(site.named) }
        return status
    }

    /// Call this before the site takes any role.
    func resume() {
        if state.isSetAside { site.reconciler.handle(.drill(isOpen: state == .open)) }
        if state != .none, state != .finished { runner.start(self, isAutomatic: false) }
    }

    // MARK: Commands

    func start(_ request: DrillStartRequest) async throws(AdministrationError) -> DrillStatus {
        let seconds: Int = request.seconds ?? DrillStartRequest.defaultSeconds
        guard DrillStartRequest.secondsRange.contains(seconds) else {
            throw .refused(reason: "the time limit of a drill must be between a second and seven days; correct --for")
        }
        return try await refusing {
            await cluster.awaitFirstReports()
            let notes: [String] = try runner.admit(.startDrill) ? try await survey() : []
            guard try runner.admit(.startDrill) else {
                if request.dryRun != true { try steps.update { $0.setLimit(seconds, at: clock.date) } }
                return status
            }
            var record: DrillRecord = DrillRecord()
            record.status.notes = notes
            if request.dryRun == true { return record.status }
            record.status.startedAt = clock.date.formatted(.iso8601)
            record.limitSeconds = seconds
            record.compares = request.compare ?? true
            record.advance(to: .preparing, at: clock.date)
            try steps.update { $0 = record }
            steps.report("a drill begins, so this site stops applying the log")
            site.reconciler.handle(.drill(isOpen: false))
            runner.start(self, isAutomatic: false)
            return status
        }
    }

    func end(_ request: DrillEndRequest) throws(AdministrationError) -> DrillStatus {
        guard state != .none else {
            throw .refused(reason: "this site has no drill; `wolfscale drill start` begins one")
        }
        do {
            if state != .finished { try steps.update { $0.compares = request.compare ?? $0.compares } }
            try windDown(because: "an administrator ended it")
        } catch { throw .unavailable(reason: "\(error)", retryAfterSeconds: 1) }
        if state != .finished { runner.hurry() }
        return status
    }

    /// Ends the drill for `wolfscale switchover --force`. When this returns, the site confirms no more test writes, so
    /// that a client who comes for the new primary site cannot be taken for a test client.
    ///
    /// - Parameter catchesUp: Also waits until the site replicates again.
    func yieldToTakeover(catchesUp: Bool) async throws(AdministrationError) {
        let isReady: Bool
        do {
            try windDown(because: "this site is taking over")
            isReady = try await clock.wait(upTo: Self.takeoverWaitMax) {
                guard catchesUp else { return !site.endpoints.contains(where: \.isWritable) }
                return !state.isSetAside && state != .catchingUp
            }
            // The primary site's agent decides by this site's latest report.
            if catchesUp { try await clock.sleep(for: .seconds(1)) }
        } catch { throw .unavailable(reason: "\(error)", retryAfterSeconds: 1) }
        guard isReady else {
            throw .refused(
                reason:
                    "the drill's writes are being discarded; run the command again when `wolfscale drill status` shows that"
            )
        }
    }

    func windDown(because reason: String) throws {
        guard state == .preparing || state == .open else { return }
        try steps.update {
            $0.status.endReason = reason
            $0.advance(to: .discarding, at: clock.date)
        }
        listener?.close()
        steps.report("the drill ends, because \(reason); its writes are being discarded")
        site.reconciler.handle(.drill(isOpen: false))
        runner.interrupt()
    }

    /// Throws if the drill's writes could reach another site, or could not be discarded.
    ///
    /// - Returns: Who else would see those writes.
    private func survey() async throws -> [String] {
        _ = try await SiteDataReloadTarget.find(channel)
        try await site.require(.receive)
        let own: SiteTopology = try await site.summary().topology
        let others: [SiteTopology] =
            try await [site.askPrimary(.survey(withSizes: false)).topology] + site.native.otherTopologies
        for other in others {
            if let reason = SiteSafetyRules.obstacle(toWritingAt: own, protecting: other) { throw AgentError(reason) }
        }
        if let channel = own.channels.first(where: \.isRunning) {
            throw AgentError(
                "the end of the drill would discard what \(channel) delivers meanwhile. To stop it, on \(channel.node) "
                    + "run: STOP SLAVE \(channel.quotedName);")
        }
        return own.replicas.map { "the replica \($0.address) of this site gets the drill's writes, and their removal" }
    }

    // MARK: What the runner calls

    func run() async throws {
        while true {
            try Task.checkCancellation()
            switch state {
            case .preparing:
                do { try await steps.open() } catch {
                    try Task.checkCancellation()
                    // A node that is busy for a moment should not cost the drill.
                    let isTransient: Bool = error is SQLError || error is ServerControlError
                    if isTransient, progress.consecutiveFailures + 1 < Self.openingsMax { throw error }
                    try steps.update { $0.status.failure = "\(error)" }
                    try windDown(because: "it could not begin")
                }
            case .open: try await serveTestClients()
            case .discarding: try await steps.discard()
            case .catchingUp: try await steps.catchUp()
            case .comparing: try await steps.compare()
            case .none, .finished: return
            }
        }
    }

    /// Runs until the end of the drill interrupts it.
    private func serveTestClients() async throws {
        let configured: Int = configuration.galera.drillPort
        defer { listener?.close() }
        try await listener?.open(port: configured == 0 ? steps.record.port ?? 0 : configured) { [weak self] in
            self?.nodeForTestClients
        }
        if let port = listener?.address?.port, port != steps.record.port { try steps.update { $0.port = port } }
        failedStep = nil
        while true { try await clock.sleep(for: .seconds(3_600)) }
    }

    /// All test clients use one node, as those of the proxy do, so that they do not fail each other's certification.
    private var nodeForTestClients: PeerAddress? {
        guard state == .open, site.policy == .drill else { return nil }
        return site.chosen?.address
    }

    func didFail(_ error: any Error) {
        failedStep = state
        logger.warning("a step of the drill has failed, and is repeated: \(error). See `wolfscale drill status`")
    }

    func abandon(because reason: String) throws {
        // The reload marker keeps the site from following until the test data has been replaced.
        if state.isSetAside { site.reconciler.handle(.needsCopy(.partlyLoaded)) }
        if state != .finished { try steps.fail("the drill was abandoned, because \(reason)") }
    }

    // MARK: Status

    var problem: Problem? {
        guard isStuck, let failure else { return nil }
        return Problem(
            .drill, reason: "the drill's writes cannot be discarded: \(failure)", action: "trying again",
            advice: RepairAdvice.resync.text(for: identity.nodeID) + " instead")
    }

    var warning: Problem? {
        guard state.isSetAside else { return nil }
        guard state == .open, let expiry = steps.record.status.expiresAt else {
            let step: String = state == .preparing ? "saving its data for a drill" : "discarding the drill's writes"
            return Problem(.drill, reason: "this site stores the log, but does not apply it", action: step)
        }
        return Problem(
            .drill, reason: "this site is in a drill until \(expiry). It stores the log, but does not apply it",
            advice: "run `wolfscale drill end` there when the test is over")
    }
}
