import ClusterCore
import Logging
import ReplicatedLog
import WANLink

/// Keeps the membership up to date when this node's configuration names other addresses.
@NodeLoop
package final class OwnAddress: NodePart {
    package let context: NodeContext
    private var readdressing: Task<Void, Never>?

    package init(_ context: NodeContext) { self.context = context }

    package func stop() { readdressing?.cancel() }

    /// This member with the addresses of its configuration, if the others know other ones.
    package var readdressed: Member? {
        guard let known = consensus.raft.membership[identity.number] else { return nil }
        var wanted = known
        wanted.address = configuration.advertisedAddress(port: context.network.localPort)
        wanted.api = configuration.advertisedAPI
        wanted.site = configuration.node.site
        return wanted == known ? nil : wanted
    }

    /// Asks the leader to note this node's addresses when they were changed in the configuration.
    package func update() {
        guard readdressing == nil, let wanted = readdressed else { return }
        readdressing = Task { [wanted] in
            var pause = Duration.seconds(1)
            switch await context.findAndAskLeader(.readdress(wanted)) {
            case .success(.done): logger.notice("the other members now reach this node at \(wanted.address)")
            case .success(.refused(let reason)):
                logger.warning(
                    "the other members cannot reach this node at its new address \(wanted.address), because the leader refused it: \(reason)"
                )
                pause = .seconds(60)
            case let answer:
                logger.debug("nobody has noted this node's new addresses yet", metadata: ["answer": "\(answer)"])
            }
            // Cancelled at the end of this node.
            do { try await Task.sleep(for: pause) } catch { return }
            readdressing = nil
        }
    }
}
