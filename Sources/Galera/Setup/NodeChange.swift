/// A change to one Galera node. Both lists run in a session that neither logs nor replicates.
struct NodeChange {
    /// An imperative phrase, such as "create the account wolfscale@10.0.0.5".
    var summary: String
    var statements: [String]
    /// Reverts ``statements``. It holds no clear-text password.
    var undo: [String]
}
