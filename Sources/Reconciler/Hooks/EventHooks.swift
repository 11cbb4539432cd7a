import APIModel
import ClusterCore
import Config
import Foundation
import Jobs
import Logging
import Platform
import ReplicatedLog
import Replication

/// Tells `hooks.command` and `hooks.url` of role changes and alarms. No part of the agent ever waits for them.
@NodeLoop
package final class EventHooks: NodeComponent {
    package let environment: NodeEnvironment
    private var queues: [HookQueue] = []
    private var role: HookEvent.Role?
    private var alarms: AlarmTracker = AlarmTracker()

    private static let alarmsKey: String = "hook_alarms"
    private static let webhookAttempts: Int = 3

    package init(_ environment: NodeEnvironment) {
        self.environment = environment
        let hooks: Configuration.Hooks = configuration.hooks
        // Each has its own queue, so that an unreachable webhook does not delay the program that moves an address.
        if !hooks.command.isEmpty {
            queues.append(
                HookQueue("hooks.command", attemptsMax: 1, environment) {
                    try await $0.run(hooks.command, timeoutSeconds: hooks.timeoutSeconds)
                })
        }
        if let url = hooks.url {
            queues.append(
                HookQueue("hooks.url", attemptsMax: Self.webhookAttempts, environment) { event in
                    try await BlockingThread.run("webhook") { try Self.post(event, to: url, hooks) }
                })
        }
        // An alarm that was active when the agent stopped still gets its end.
        alarms = AlarmTracker(active: loadState(Self.alarmsKey, "cannot read the active alarms") ?? [])
    }

    package var warnings: [Problem] { queues.compactMap(\.warning) }

    /// Reports the member's role if it is a new one.
    package func update(state: DatabaseServingState) {
        guard !queues.isEmpty, let current = HookEvent.Role(state), current != role else { return }
        var event: HookEvent = HookEvent(.roleChanged, at: environment)
        (event.role, event.previousRole) = (current, exchange(&role, with: current))
        send(event)
    }

    /// Call this periodically, with this member's problems and the status of all members.
    package func update(problems: [Problem], members: @autoclosure () -> [MemberStatus]) {
        guard !queues.isEmpty else { return }
        // The survivors report a member that cannot do so itself.
        let offline: [HookEvent.Alarm] = members().filter { $0.state == .offline }.compactMap { member in
            member.condition.map {
                HookEvent.Alarm(member: member.id, code: $0.code ?? .agentOffline, reason: $0.reason, advice: $0.advice)
            }
        }
        let own: [HookEvent.Alarm] = problems.map {
            HookEvent.Alarm(member: identity.nodeID, code: $0.code, reason: $0.reason, advice: $0.advice)
        }
        let (began, ended) = alarms.update(own + offline, now: clock.now)
        guard !began.isEmpty || !ended.isEmpty else { return }
        saveState(alarms.active, as: Self.alarmsKey)
        for (kind, alarm): (HookEvent.Kind, HookEvent.Alarm) in began.map({ (.alarmBegan, $0) })
            + ended.map({ (.alarmEnded, $0) })
        {
            var event: HookEvent = HookEvent(kind, at: environment)
            event.alarm = alarm
            send(event)
        }
    }

    /// Gives the waiting events one timeout to be delivered, before the agent stops.
    package func drain() async {
        _ = try? await clock.wait(upTo: .seconds(configuration.hooks.timeoutSeconds)) { queues.allSatisfy(\.isIdle) }
    }

    private func send(_ event: HookEvent) { for queue in queues { queue.append(event) } }

    /// The URL appears in no message, because many services put their secret into it.
    private nonisolated static func post(_ event: HookEvent, to url: String, _ hooks: Configuration.Hooks) throws {
        var request: BlockingHTTPRequest = BlockingHTTPRequest("POST", url, body: try event.encoded())
        (request.timeoutSeconds, request.discardsResponse) = (hooks.timeoutSeconds, true)
        request.headers["Content-Type"] = "application/json"
        if let token = try hooks.token() { request.headers["Authorization"] = "Bearer \(token)" }
        let response: BlockingHTTPRequest.Response = request.run()
        guard response.isSuccess else { throw AgentError(response.failure ?? "the server answered \(response.status)") }
    }
}

/// Delivers events to one hook, in order.
@NodeLoop
private final class HookQueue: NodeComponent {
    let environment: NodeEnvironment
    /// Set from a failed delivery until the next one succeeds.
    private(set) var warning: Problem?
    private let setting: String
    private let attemptsMax: Int
    private let deliver: @Sendable (HookEvent) async throws -> Void
    private var waiting: [HookEvent] = []
    private lazy var job: Job = jobs.makeJob("running \(setting)")

    private static let waitingMax: Int = 256
    private static let retryPause: Duration = .seconds(1)

    init(
        _ setting: String, attemptsMax: Int, _ environment: NodeEnvironment,
        deliver: @escaping @Sendable (HookEvent) async throws -> Void
    ) {
        (self.setting, self.attemptsMax, self.environment, self.deliver) = (setting, attemptsMax, environment, deliver)
    }

    var isIdle: Bool { !job.isRunning }

    func append(_ event: HookEvent) {
        // A hook's own failure goes to the other hook. Sent to itself, it would begin and end without a pause.
        if event.alarm?.code == .hookFailed, event.alarm?.reason.hasPrefix(setting) == true { return }
        if waiting.count >= Self.waitingMax {
            logger.error(
                """
                \(setting) is too slow, so the event \(waiting.removeFirst().title) is dropped. Make the hook return \
                sooner, and do by hand what it has missed
                """)
        }
        waiting.append(event)
        guard isIdle else { return }
        job.start { [self] in
            while !waiting.isEmpty { try await send(waiting.removeFirst()) }
        }
    }

    private func send(_ event: HookEvent) async throws {
        var failure: String = ""
        for attempt in 1...attemptsMax {
            if attempt > 1 { try await clock.sleep(for: Self.retryPause) }
            do { try await deliver(event) } catch {
                failure = "\(setting) failed for \(event.title): \(error)"
                continue
            }
            warning = nil
            return history.record("hook", "\(setting) ran for \(event.title)")
        }
        let advice: String = "test \(setting) as the agent's user, and do by hand what it has missed"
        logger.warning("\(failure)", metadata: ["advice": "\(advice)"])
        history.record("hook", failure)
        warning = Problem(
            .hookFailed, reason: failure,
            advice: "\(advice). This warning ends when it next succeeds")
    }
}

extension HookEvent.Role {
    /// Nil for a state between two roles.
    fileprivate init?(_ state: DatabaseServingState) {
        switch state {
        case .primary: self = .primary
        case .replica: self = .replica
        case .fencing, .down, .diverged, .faulted, .provisioning, .rebuilding, .stalled: self = .unavailable
        case .promoting, .draining, .recovering, .starting, .repairing, .absent: return nil
        }
    }
}
