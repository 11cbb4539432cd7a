import APIModel
import ClusterCore
import Config
import Foundation
import Platform
import ReplicatedLog
import Replication

/// What a hook receives, as JSON. docs/run/hooks.md describes the fields.
package struct HookEvent: Sendable, Equatable, Codable {
    package enum Kind: String, Sendable, Codable {
        case roleChanged = "role_changed"
        case alarmBegan = "alarm_began"
        case alarmEnded = "alarm_ended"
        case fence
    }

    /// The stable roles of a member. Steps between them, such as a promotion, cause no event.
    package enum Role: String, Sendable, Codable { case primary, replica, unavailable }

    package struct Alarm: Sendable, Equatable, Codable {
        /// The member that has the problem, which is another one if that is offline.
        package var member: String
        package var code: ProblemCode
        package var reason: String
        package var advice: String?
    }

    package struct FormerPrimary: Sendable, Equatable, Codable {
        package var node: String
        package var site: String
        /// The address of its agent.
        package var address: String
    }

    /// Stays the same when a webhook is repeated.
    package let id: String
    package let event: Kind
    package let time: String
    package let cluster: String
    package let node: String
    package let site: String
    package var role: Role?
    package var previousRole: Role?
    package var alarm: Alarm?
    package var formerPrimary: FormerPrimary?

    enum CodingKeys: String, CodingKey {
        case id, event, time, cluster, node, site, role, alarm
        case previousRole = "previous_role"
        case formerPrimary = "former_primary"
    }

    @NodeLoop
    init(_ event: Kind, at environment: NodeEnvironment) {
        (id, self.event, time) = (UUID().uuidString.lowercased(), event, environment.clock.date.formatted(.iso8601))
        (cluster, node) = (environment.identity.clusterName, environment.identity.nodeID)
        site = environment.configuration.node.site
    }

    /// The event in a few words, for the timeline.
    var title: String {
        let subject: String? = role?.rawValue ?? alarm.map { "\($0.code.rawValue) at \($0.member)" }
        return event.rawValue + (subject.map { " (\($0))" } ?? "")
    }

    /// One line of JSON.
    func encoded() throws -> [UInt8] {
        let encoder: JSONEncoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        return Array(try encoder.encode(self)) + [UInt8(ascii: "\n")]
    }

    /// Runs a hook's program on a thread of its own, so that a slow one takes nothing from the agent.
    func run(_ command: [String], timeoutSeconds: Int) async throws {
        let input: [UInt8] = try encoded()
        try await BlockingThread.run("hook") {
            try ChildProcess.run(command, input: input, within: .seconds(timeoutSeconds))
        }
    }
}
