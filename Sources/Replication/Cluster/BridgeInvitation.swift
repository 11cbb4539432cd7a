import Probes

/// What the bearer of a join token learns about a bridge, before it changes anything at its own site. JSON on the wire.
package struct BridgeInvitation: Codable, Sendable {
    package struct Agent: Codable, Sendable {
        package var id: String
        package var site: String
        /// The GTID domain of the agent's site; nil for a witness.
        package var domain: UInt32?
        /// The UUID of the site's Galera cluster.
        package var stateID: String?

        package init(id: String, site: String, domain: UInt32?, stateID: String? = nil) {
            self.id = id
            self.site = site
            self.domain = domain
            self.stateID = stateID
        }
    }

    /// The bridge's `cluster.name`.
    package var name: String
    package var agents: [Agent]
    /// The `node.id` for which the token was made; nil if any new agent may use it.
    package var invited: String?
    /// The `node.id` of the agent that has used the token already.
    package var usedBy: String?
    /// The GTID domains of the present and the former sites.
    package var domains: Set<UInt32> = []
    /// The `node.id` of the agent that has made the token.
    package var host: String
    package var isHostPrimary: Bool
    /// A survey of the host's site; nil if none of its nodes answers.
    package var summary: SiteSummary?

    package init(name: String, agents: [Agent], invited: String?, host: String, isHostPrimary: Bool) {
        self.name = name
        self.agents = agents
        self.invited = invited
        self.host = host
        self.isHostPrimary = isHostPrimary
    }

    /// The agent whose place the new one takes; nil if it is a new member.
    package var replaced: Agent? { agents.first { $0.id == invited } }
}
