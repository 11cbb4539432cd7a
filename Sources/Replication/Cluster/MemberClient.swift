import ClusterCore
import Logging
import NIOCore
import Platform
import ReplicatedLog
import WANLink

/// Sends requests to other members, including the request to join.
@NodeLoop
package struct MemberClient {
    package let network: any PeerTransport
    package let logger: Logger

    /// How long a join is retried while no member responds. "Try later" resets it, because the cluster may need another
    /// member before it can commit anything.
    private static let joinTimeout = Duration.seconds(60)

    package nonisolated init(network: any PeerTransport, logger: Logger) {
        self.network = network
        self.logger = logger
    }

    /// Asks members to admit this node until one of them accepts or refuses.
    package func join(_ applicant: PeerRequest.JoinRequest, through addresses: [String], clock: any NodeClock)
        async throws
        -> PeerAnswer.JoinAcceptance
    {
        var lastAnswer = clock.now
        var candidates = addresses
        var lastReason = "no answer"
        var hungUp = 0
        while clock.now < lastAnswer + Self.joinTimeout {
            for address in candidates {
                var reason = "\(address) sent an unexpected answer"
                switch await ask(.join(applicant), address) {
                case .success(.welcome(let welcome)): return welcome
                case .success(.refused(let why)): throw AgentError("\(address) does not let this node join: \(why)")
                case .success(.askLeader(let leader)):
                    candidates = [leader] + addresses.filter { $0 != leader }
                    reason = "\(address) refers to the leader at \(leader)"
                case .success(.tryLater(let why)):
                    lastAnswer = clock.now
                    reason = "\(address): \(why)"
                case .success(.done), .success(.certificate), .success(.baseline), .success(.checks),
                    .success(.accounts), .success(.session), .success(.recovery), .success(.orphans):
                    break
                case .failure(let error):
                    reason = "\(address): \(error)"
                    hungUp = (error as? PeerNetworkError)?.code == .connectionLost ? hungUp + 1 : 0
                }
                if reason != lastReason {
                    logger.notice("waiting to join the cluster", metadata: ["reason": "\(reason)"])
                }
                lastReason = reason
            }
            if !network.isSecured, hungUp >= Self.hungUpMax { throw Self.needsCertificate(applicant.id, addresses[0]) }
            try await clock.sleep(for: .milliseconds(500))
        }
        throw AgentError(
            "no member answered within \(Self.joinTimeout). The last attempt failed with: \(lastReason). Check the address, that the cluster has a leader "
                + "(`wolfscale status` there), and that \(applicant.address) can be reached from it")
    }

    /// After this many closed connections, the cluster presumably requires TLS.
    private static let hungUpMax = 6

    private static func needsCertificate(_ id: String, _ address: String) -> AgentError {
        AgentError(
            "\(address) closes every connection. Check that this is the port for members (7654 by default). If it is, the cluster "
                + "uses TLS and this node has no certificate: run `wolfscale cert token --node \(id)` where the CA's key is, "
                + "then `wolfscale join \(address) --token TOKEN` here")
    }

    package func ask(
        _ request: PeerRequest, _ address: String, within limit: Duration = .seconds(15)
    ) async -> Result<PeerAnswer, any Error> {
        do {
            let payload = try ByteBuffer(json: request)
            let answer = try await network.call(address, with: payload, timeout: limit)
            return .success(try answer.decodeJSON(PeerAnswer.self))
        } catch { return .failure(error) }
    }
}
