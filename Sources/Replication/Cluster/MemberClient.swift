import ClusterCore
import Logging
import NIOCore
import Platform
import ReplicatedLog
import WANLink

/// Asks other members for something, as to be let into the cluster.
@NodeLoop
package struct MemberClient {
    package let network: any PeerTransport
    package let logger: Logger
    /// How long it goes on when no member answers at all. While one says "try later", it waits for as long as it takes: the
    /// cluster may need another member before it can decide anything.
    let patience: Duration

    package nonisolated init(network: any PeerTransport, logger: Logger, patience: Duration = .seconds(60)) {
        self.network = network
        self.logger = logger
        self.patience = patience
    }

    /// Asks members to be let in until one of them says yes or no.
    package func join(_ applicant: PeerRequest.Applicant, through addresses: [String]) async throws
        -> PeerAnswer.Welcomed
    {
        var lastAnswer = ContinuousClock.now
        var candidates = addresses
        var lastReason = "no answer"
        var hungUp = 0
        while ContinuousClock.now < lastAnswer + patience {
            for address in candidates {
                var reason = "\(address) sent an unexpected answer"
                switch await ask(.join(applicant), address) {
                case .success(.welcome(let welcome)): return welcome
                case .success(.refused(let why)): throw AgentError("\(address) does not let this node join: \(why)")
                case .success(.askLeader(let leader)):
                    candidates = [leader] + addresses.filter { $0 != leader }
                    reason = "\(address) refers to the leader at \(leader)"
                case .success(.tryLater(let why)):
                    lastAnswer = .now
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
            try await Task.sleep(for: .milliseconds(500))
        }
        throw AgentError(
            "no member answered within \(patience). The last attempt failed with: \(lastReason). Check the address, that the cluster has a leader "
                + "(`wolfscale status` there), and that \(applicant.address) can be reached from it")
    }

    /// A member that talks TLS hangs up on whoever does not.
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
