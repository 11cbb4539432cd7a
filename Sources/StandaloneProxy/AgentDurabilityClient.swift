import API
import ClusterCore
import Config
import Foundation
import NIOCore
import NIOHTTP1
import Platform
import Proxy
import Synchronization

/// Waits for remote durability on behalf of a standalone proxy, by asking an agent's `GET /cluster/durability`.
package final class AgentDurabilityClient: RemoteDurabilityWaiter {
    private let client: AgentHTTPClient
    private let token: String?
    private let clock: any NodeClock
    private let agents: Mutex<[String]> = Mutex([])

    /// A long wait is split into requests of this length, so that it continues at another agent if one is lost.
    private static let requestTime: Duration = .seconds(1)
    private static let retryInterval: Duration = .milliseconds(100)
    private static let answerBytesMax: Int = 16 << 10

    package init(_ configuration: Configuration, trust: APITrustStore, clock: any NodeClock) throws {
        client = AgentHTTPClient(trust: trust, connectTimeout: Self.requestTime)
        token = try configuration.apiToken()
        self.clock = clock
    }

    package func use(_ view: ProxyClusterView) { agents.withLock { $0 = view.durabilityAgents } }

    package func waitForRemoteSite(toStore position: GTIDPosition, timeout: Duration) async -> RemoteConfirmation {
        let deadline = clock.now + timeout
        var reason = "no agent answers"
        repeat {
            for agent in agents.withLock({ $0 }) where clock.now < deadline {
                let time = min(Self.requestTime, deadline.duration(since: clock.now))
                guard let report = try? await ask(agent, position, waiting: time) else { continue }
                if report.confirmed { return .confirmed }
                reason = report.reason ?? reason
            }
            do { try await clock.sleep(for: Self.retryInterval) } catch { break }
        } while clock.now < deadline
        return .unconfirmed(reason: reason)
    }

    private func ask(_ agent: String, _ position: GTIDPosition, waiting time: Duration) async throws -> DurabilityReport
    {
        let path = "/cluster/durability?gtid=\(position)&timeout_ms=\(Int(time / .milliseconds(1)))"
        let (_, body) = try await client.call(
            AgentHTTPClient.Request("GET", path, headers: ["authorization": token.map { "Bearer \($0)" }]),
            at: .url(APIBaseURL.url(agent)), timeout: time + Self.requestTime, bytesMax: Self.answerBytesMax)
        return try JSONDecoder().decode(DurabilityReport.self, from: Data(body.readableBytesView))
    }
}
