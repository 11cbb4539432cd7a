import ClusterCore
import Config
import Jobs
import Logging
import Platform
import ReplicatedLog

/// Keeps the membership up to date when this node's configuration names other addresses.
@NodeLoop
package final class MemberAddressUpdater: NodeComponent {
    package let environment: NodeEnvironment
    private lazy var readdressing = jobs.makeJob("address update")

    package init(_ environment: NodeEnvironment) { self.environment = environment }

    /// This member with its configured addresses; nil if the membership already has them.
    package var readdressed: Member? {
        guard let known = cluster.membership[identity.number] else { return nil }
        var wanted = known
        wanted.address = configuration.advertisedAddress(port: peers.transport.localPort)
        wanted.api = configuration.advertisedAPI
        wanted.site = configuration.node.site
        return wanted == known ? nil : wanted
    }

    /// Asks the leader to record this node's addresses if they have changed.
    package func update() {
        guard let wanted = readdressed else { return }
        readdressing.startIfDue { [self] in
            var pause = Duration.seconds(1)
            switch await peers.findAndAskLeader(.readdress(wanted)) {
            case .success(.done): logger.notice("the other members now reach this node at \(wanted.address)")
            case .success(.refused(let reason)):
                logger.warning(
                    "the other members cannot reach this node at its new address \(wanted.address), because the leader refused it: \(reason)"
                )
                pause = .seconds(60)
            case let answer:
                logger.debug("nobody has noted this node's new addresses yet", metadata: ["answer": "\(answer)"])
            }
            readdressing.postpone(by: pause)
        }
    }
}
