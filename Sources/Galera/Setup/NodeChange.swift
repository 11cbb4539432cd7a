import MariaDBClient

/// One change that `wolfscale bridge prepare` makes on one Galera node. It is neither replicated nor logged.
struct NodeChange {
    /// What the change does, in the imperative.
    var summary: String
    var statements: [SQL]
    /// The statements that reverse the change. They are stored, so they hold no password in clear text.
    var undo: [SQL]
}

extension NodeChange {
    init(setting name: String, from old: String, to new: String) {
        self.init(
            summary: "change \(name) from \(old) to \(new)", statements: ["SET GLOBAL \(word: name) = \(word: new)"],
            undo: ["SET GLOBAL \(word: name) = \(word: old)"])
    }
}

extension GaleraNodeSessions.ConnectedNode {
    /// A session whose statements affect this node only.
    ///
    /// On MariaDB 11.8, a session that turns wsrep_on back on can send write sets that the other nodes cannot read, and
    /// they leave the cluster. So the session must not be used for anything else.
    func openLocalSession() throws(SQLError) -> SQLSession {
        let session = try SQLSession(login)
        try session.query("SET SESSION wsrep_on = OFF, sql_log_bin = 0")
        return session
    }

    func runLocally(_ statements: [SQL]) throws(SQLError) {
        let session: SQLSession = try openLocalSession()
        defer { session.close() }
        for statement in statements { try session.query(statement) }
    }
}
