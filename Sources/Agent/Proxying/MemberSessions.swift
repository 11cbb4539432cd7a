import ClusterCore
import NodeRuntime
import Proxy
import ReplicatedLog

/// Finds the session that a KILL is for at the proxies of the other members.
struct MemberSessions: SessionFinder {
    let context: NodeContext

    func find(_ question: SessionQuestion, at proxy: UInt16?) async -> (SessionLocation, BackendAddress?)? {
        let members = await context.answeringMembers.filter {
            $0 != context.identity.number && (proxy == nil || $0.rawValue == proxy)
        }
        return await withTaskGroup(of: (SessionLocation, BackendAddress?)?.self) { group in
            for member in members { group.addTask { await context.find(question, at: member) } }
            for await case let found? in group {
                group.cancelAll()
                return found
            }
            return nil
        }
    }
}

extension NodeContext {
    fileprivate func find(_ question: SessionQuestion, at member: NodeNumber) async -> (
        SessionLocation, BackendAddress?
    )? {
        guard let address = consensus.raft.membership[member]?.address else { return nil }
        let client = MemberClient(network: network, logger: logger)
        guard
            case .success(.session(let location?)) = await client.ask(
                .session(id: identity.nodeID, question), address, within: .seconds(2))
        else { return nil }
        return (location, databaseAddress(of: member))
    }
}
