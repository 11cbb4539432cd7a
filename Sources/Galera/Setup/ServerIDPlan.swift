import Probes

/// Chooses the `server_id` for a cluster's option file, so that the next bootstrap continues the cluster's GTIDs.
///
/// A node logs under the id in its InnoDB checkpoint. Only a node that bootstraps the cluster takes the configured id,
/// and it resumes counting at its last GTID under that id. The other nodes keep their ids and their counters.
struct ServerIDPlan {
    let nodes: [SurveyedNode]

    /// The ids that an agent gives to the node with the bridge's channel. They last until that node restarts.
    private static let spareIDs: Range<UInt32> =
        NativeReplication.agentServerIDs.upperBound..<NativeReplication.agentServerIDs.upperBound + 1_000_000

    /// The id under which the cluster logs, where that is safe. Otherwise the nodes keep the ids that they have.
    var optionValue: String? {
        if let logged, obstacle(to: logged) == nil { return "\(logged)" }
        return configured.common("server_id")
    }

    /// Names the ids that are mixed now, or would be after a bootstrap, with the remedy.
    var warning: String? {
        guard let logged else { return mixedIDsWarning }
        let differing: [String] = differing(from: logged).map { "\($0.name) has \($0.seen.native.serverID)" }
        if differing.isEmpty { return nil }
        let remedy: String =
            obstacle(to: logged).map { "\($0), and then run `wolfscale bridge prepare` for a new option file" }
            ?? "The option file of `wolfscale bridge prepare` sets server_id = \(logged). Copy it to all nodes; it takes "
            + "effect at their next start"
        return "the cluster logs under server_id \(logged), but \(differing.joined(separator: ", ")), so a bootstrap "
            + "there would change its GTIDs. \(remedy)"
    }

    /// The id under which all nodes log; nil if they differ.
    private var logged: UInt32? { nodes.hasMixedServerIDs ? nil : nodes.first?.seen.native.loggedServerID }

    /// The nodes whose `server_id` is the administrator's choice.
    private var configured: [SurveyedNode] { nodes.filter { !Self.spareIDs.contains($0.seen.native.serverID) } }

    private func differing(from id: UInt32) -> [SurveyedNode] { configured.filter { $0.seen.native.serverID != id } }

    /// What must be done before all nodes can have `id`. A channel skips events with its node's id, so with another id
    /// it could drop its source's writes, or repeat the node's own in a ring.
    private func obstacle(to id: UInt32) -> String? {
        if differing(from: id).isEmpty { return nil }
        if let channel = nodes.topology.nodes.filter({ $0.serverID != id }).flatMap(\.channels).first {
            return "The ids stay, because \(channel) relies on its node's. Wait until it is adopted or removed"
        }
        return nodes.topology.replicas.first { $0.serverID == id }.map {
            "Give the replica \($0.address) another server_id"
        }
    }

    private var mixedIDsWarning: String {
        let ids: [String] = nodes.map { "\($0.name) under \($0.seen.native.loggedServerID)" }
        return
            "the nodes log under different server ids (\(ids.joined(separator: ", "))). A bridge works with that, but "
            + "briefly stops writes whenever it realigns their GTIDs. To end it, choose one node, and give each node with "
            + "another id a full state transfer from it, one at a time. Then run `wolfscale bridge prepare` for a new option file"
    }
}
