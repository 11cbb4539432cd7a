import ClusterCore
import Config
import Jobs
import Logging
import Platform
import ReplicatedLog
import WANLink

/// Keeps this node's addresses in the membership up to date, and finds members that are no longer at theirs.
///
/// Only a leader can record a new address, and members that have all moved cannot elect one. So a node that misses a
/// member asks `cluster.peers` and the other members for addresses, and announces its own. It dials what it learns
/// until the membership has caught up. These addresses affect only where it dials: the handshake still checks who
/// answers.
@NodeLoop
package final class MemberLocator: NodeComponent {
    package let environment: NodeEnvironment
    private let consensus: Consensus
    private lazy var readdressing = jobs.makeJob("address update")
    private lazy var search = jobs.makeJob("member search")
    private var hasLoggedWarning = false
    private var searches = 0

    private static let requestTimeout = Duration.seconds(3)
    private static let searchInterval = Duration.seconds(2)
    /// How many searches must fail before the remedy is logged. Hosts rarely start at the same moment.
    private static let searchesBeforeWarning = 3

    package init(_ consensus: Consensus) {
        self.consensus = consensus
        environment = consensus.environment
    }

    private var ownAddress: String { configuration.advertisedAddress(port: peers.transport.localPort) }
    private var others: [Member] { cluster.knownMembership.members.filter { $0.number != identity.number } }
    private var missing: [Member] { others.filter { !isConnected($0) } }
    private func isConnected(_ member: Member) -> Bool { peers.linkState(of: member.number)?.connectedSince != nil }

    /// Called periodically.
    package func update() {
        recordOwnAddresses()
        searchForMissingMembers()
    }

    // MARK: This node

    /// This member with its configured addresses; nil if the membership already has them.
    package var readdressed: Member? {
        guard let known = cluster.membership[identity.number] else { return nil }
        var wanted = known
        wanted.address = ownAddress
        wanted.api = configuration.advertisedAPI
        wanted.site = configuration.node.site
        return wanted == known ? nil : wanted
    }

    /// The address that the membership still has for this node; nil unless the node has moved.
    private var formerAddress: String? {
        cluster.knownMembership[identity.number].flatMap { $0.address == ownAddress ? nil : $0.address }
    }

    /// Asks the leader to record this node's addresses if they have changed.
    private func recordOwnAddresses() {
        guard let wanted = readdressed else { return }
        readdressing.startIfDue { [self] in
            var pause = Duration.seconds(1)
            switch await peers.findAndAskLeader(.readdress(wanted)) {
            case .success(.done): logger.notice("the other members now reach this node at \(wanted.address)")
            case .success(.refused(let reason)):
                logger.warning(
                    "the other members cannot reach this node at its new address \(wanted.address), because the leader refused it: \(reason). Correct node.advertise_address, and restart the agent"
                )
                pause = .seconds(60)
            case let answer:
                logger.debug("nobody has noted this node's new addresses yet", metadata: ["answer": "\(answer)"])
            }
            readdressing.postpone(by: pause)
        }
    }

    // MARK: Other members

    private func searchForMissingMembers() {
        // A leader sends on links that it dials itself, so it may miss this node although this node reaches everyone.
        guard !missing.isEmpty || (cluster.leader == nil && formerAddress != nil) else { return }
        let addresses = addressesToAsk
        guard !addresses.isEmpty else { return }
        search.startIfDue { [self] in
            await withTaskGroup(of: Void.self) { group in
                for address in addresses { group.addTask { await self.ask(address) } }
            }
            searches += 1
            if searches >= Self.searchesBeforeWarning, !hasLoggedWarning, let warning {
                hasLoggedWarning = true
                logger.warning("\(warning)")
            }
            search.postpone(by: Self.searchInterval)
        }
    }

    private var addressesToAsk: Set<String> {
        let dialled = Set(others.map(cluster.address(of:)))
        let configured = Set(configuration.cluster.peers)
        // With a leader, a member that has moved reports its address to it. Only unknown addresses are worth a request.
        let addresses =
            cluster.leader == nil
            ? configured.union(dialled).union(others.map(\.address)) : configured.subtracting(dialled)
        return addresses.subtracting([ownAddress])
    }

    private func ask(_ address: String) async {
        let request = PeerRequest.locate(id: identity.nodeID, address: ownAddress)
        guard
            case .success(.addresses(let addresses)) = await peers.client.ask(
                request, address, within: Self.requestTimeout)
        else { return }
        for member in missing { if let found = addresses[member.number] { learn(found, of: member) } }
    }

    /// Notes the caller's address, and returns the addresses of this node and of the members that it reaches.
    package func answer(from id: String, at address: String) -> PeerAnswer {
        if let caller = missing.first(where: { $0.id == id }) { learn(address, of: caller) }
        var addresses = [identity.number: ownAddress]
        for member in others where isConnected(member) { addresses[member.number] = cluster.address(of: member) }
        return .addresses(addresses)
    }

    private func learn(_ address: String, of member: Member) {
        guard address != cluster.address(of: member), PeerAddress(address) != nil else { return }
        logger.notice("a member has a new address", metadata: ["id": "\(member.id)", "address": "\(address)"])
        consensus.dial(member, at: address)
    }

    /// The remedy for a node that has moved and cannot find a leader; nil otherwise.
    package var warning: String? {
        guard cluster.leader == nil, !missing.isEmpty, let recorded = formerAddress else { return nil }
        let silent = missing.map { "\($0.id) at \(cluster.address(of: $0))" }.joined(separator: ", ")
        return "this node's address has changed from \(recorded) to \(ownAddress), and it cannot reach \(silent). If "
            + "their addresses have changed too, list the new ones in cluster.peers on one host, and restart its agent"
    }
}
