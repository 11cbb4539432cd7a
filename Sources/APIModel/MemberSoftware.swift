/// Which releases a member runs. `wolfscale upgrade` decides by them.
public struct MemberSoftware: Sendable, Hashable, Codable {
    /// The agent's version.
    public var agent: String
    /// How the agent has its database, as in `/status`: `managed`, `attached`, `galera` or `none`.
    public var mode: String
    /// The version of the MariaDB server that runs; missing while none answers.
    public var mariadb: String?
    /// The version of the `mariadbd` on the member's disk, which the next start of a managed server runs.
    public var installed: String?
    /// The release whose `mariadb-upgrade` has adapted the system tables of a managed server.
    public var tables: String?

    public init(
        agent: String, mode: String = "managed", mariadb: String? = nil, installed: String? = nil, tables: String? = nil
    ) {
        self.agent = agent
        self.mode = mode
        self.mariadb = mariadb
        self.installed = installed
        self.tables = tables
    }
}
