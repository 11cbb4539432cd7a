import ClusterCore
import Hummingbird

/// `GET /cluster/durability` waits until two sites have a GTID position. Standalone proxies call it for their clients.
struct DurabilityRoutes {
    static let timeoutMSDefault: Int = 10_000
    static let timeoutMSMax: Int = 600_000

    let cluster: any APIClusterStateProvider

    func add(to router: RouterGroup<APIRequestContext>) {
        router.get("/cluster/durability") { request, _ in
            let query = request.uri.queryParameters
            guard let text = query["gtid"], text.utf8.count <= 1_000, let position = GTIDPosition(String(text)),
                !position.isEmpty
            else { throw HTTPProblem.badRequest("gtid must be the GTID of a write, as 1-101-42.") }
            guard let timeoutMS = query["timeout_ms"].map({ Int($0) }) ?? Self.timeoutMSDefault,
                (0...Self.timeoutMSMax).contains(timeoutMS)
            else { throw HTTPProblem.badRequest("timeout_ms must be a whole number from 0 to \(Self.timeoutMSMax).") }
            guard await cluster.durabilityOptions().offersRemote else {
                throw HTTPProblem(.refused, status: 409, "Cannot wait: \(Durability.remoteRequirement).")
            }
            switch await cluster.waitForRemoteSite(toStore: position, timeout: .milliseconds(timeoutMS)) {
            case .confirmed: return JSONResponseBuilder.json(DurabilityReport(confirmed: true))
            case .unconfirmed(let reason):
                return JSONResponseBuilder.json(DurabilityReport(confirmed: false, reason: reason))
            }
        }
    }
}

/// The response of `GET /cluster/durability`.
public struct DurabilityReport: Sendable, Codable {
    public var confirmed: Bool
    /// Why the position is not confirmed.
    public var reason: String?
}
