import ClusterCore
import Proxy
import ReplicatedLog
import Replication

/// Finds the session that a KILL is for at the proxies of the other members.
struct MemberSessions: SessionFinder {
    let environment: NodeEnvironment

    func find(_ question: SessionQuestion, at proxy: UInt16?) async -> (SessionLocation, BackendAddress?)? {
        let members = await environment.cluster.answeringMembers.filter {
            $0 != environment.identity.number && (proxy == nil || $0.rawValue == proxy)
        }
        return await withTaskGroup(of: (SessionLocation, BackendAddress?)?.self) { group in
            for member in members { group.addTask { await environment.find(question, at: member) } }
            for await case let found? in group {
                group.cancelAll()
                return found
            }
            return nil
        }
    }
}

extension NodeEnvironment {
    fileprivate func find(_ question: SessionQuestion, at member: NodeNumber) async -> (
        SessionLocation, BackendAddress?
    )? {
        guard let address = cluster.membership[member]?.address else { return nil }
        guard
            case .success(.session(let location?)) = await peers.client.ask(
                .session(id: identity.nodeID, question), address, within: .seconds(2))
        else { return nil }
        return (location, databaseAddress(of: member))
    }
}
