import APIModel
import ClusterCore
import Foundation
import Platform

/// The sites of the bridge that the local agent belongs to, as commands name them.
struct BridgeSites {
    let cluster: ClusterStatus
    /// The `node.id` of the local agent.
    let local: String

    /// - Parameter alternative: What to do on a cluster that is not a bridge.
    init(_ api: LocalAgentClient, otherwise alternative: String) async throws(CLIError) {
        cluster = try await api.cluster()
        local = try await api.status().node.id
        guard cluster.bridge == true else { throw CLIError("this host is not part of a Galera bridge. \(alternative)") }
    }

    init(_ cluster: ClusterStatus, local: String) {
        self.cluster = cluster
        self.local = local
    }

    var primary: MemberStatus? { cluster.primarySite }
    var standbys: [MemberStatus] { cluster.members.filter { $0.hasDatabase && $0.id != primary?.id } }

    /// The agent with this `node.id` or site name.
    func agent(named name: String) throws(CLIError) -> MemberStatus {
        let members: [MemberStatus] = cluster.members
        let atSite: [MemberStatus] = members.filter { $0.site == name }
        if let member = members.first(where: { $0.id == name }) { return member }
        if atSite.count(where: \.hasDatabase) > 1 {
            throw CLIError(
                "several agents have the site \(name); name one: \(atSite.map(\.id).joined(separator: ", "))")
        }
        if let member = atSite.first(where: \.hasDatabase) ?? atSite.first { return member }
        let names: [String] = members.map(\.siteLabel)
        let hint: String = SpellingSuggestion.of(name, in: names).map { " Did you mean \($0)?" } ?? ""
        throw CLIError("there is no site \(name); the sites are \(names.joined(separator: ", ")).\(hint)")
    }

    /// Like ``agent(named:)``, but refuses a witness.
    func site(named name: String) throws(CLIError) -> MemberStatus {
        let member: MemberStatus = try agent(named: name)
        guard member.hasDatabase else {
            let names: [String] = cluster.members.filter(\.hasDatabase).map(\.siteLabel)
            throw CLIError("\(name) is a witness, which has no database; name one of \(names.joined(separator: ", "))")
        }
        return member
    }

    /// The name of the site of the agent with this `node.id`.
    func label(of id: String) -> String { cluster.members.first { $0.id == id }?.siteLabel ?? id }
}

extension LocalAgentClient {
    /// The path under which the local agent passes a request on to the agent with this `node.id`.
    static func path(_ path: String, at id: String) -> String {
        let unreserved: CharacterSet = CharacterSet.alphanumerics.union(CharacterSet(charactersIn: "-._"))
        return path + (path.contains("?") ? "&" : "?") + "site="
            + (id.addingPercentEncoding(withAllowedCharacters: unreserved) ?? id)
    }
}
