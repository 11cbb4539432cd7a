import ClusterCore

/// What a kind of database can do. Shared code asks for the capability that it needs, and never for the kind.
package struct DatabaseCapabilities: Sendable {
    /// A commit waits until the log has it. Otherwise the log trails the database, and may have gaps.
    package let holdsCommits: Bool
    /// The agent starts and kills the server, and can replace its files with a copy.
    package let controlsServer: Bool
    /// The agent chooses among several servers, which may run on other hosts. Otherwise `[database]` names the only one.
    package let discoversServers: Bool
    /// The database keeps its role and serves clients without its agent, and so without a leader.
    package let outlivesAgent: Bool
    /// The backend decides which members vote, and how one takes over without a majority.
    package let assignsVotes: Bool
    package let acceptsImports: Bool

    package static let server: DatabaseCapabilities = DatabaseCapabilities(
        holdsCommits: true, controlsServer: true, discoversServers: false, outlivesAgent: false, assignsVotes: false,
        acceptsImports: true)
    package static let galeraSite: DatabaseCapabilities = DatabaseCapabilities(
        holdsCommits: false, controlsServer: false, discoversServers: true, outlivesAgent: true, assignsVotes: true,
        acceptsImports: false)
}

extension Configuration {
    /// The capabilities of the configured kind of database. A witness need not configure the kind, so a running agent
    /// asks its `ClusterView` about the other members' databases.
    package var capabilities: DatabaseCapabilities {
        switch replication.mode {
        case .quorum: .server
        case .async: .galeraSite
        }
    }

    /// Whether this node has a database, and that has the capability.
    package func hasDatabase(that capability: (DatabaseCapabilities) -> Bool) -> Bool {
        node.role.hasDatabase && capability(capabilities)
    }

    /// Whether the agent controls a server through `database.start_command` and `database.fence_command`.
    package var hasUnmanagedServer: Bool { hasDatabase(that: \.controlsServer) && !database.managed }
}
