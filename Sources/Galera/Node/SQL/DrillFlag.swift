import MariaDBClient

/// Tells load balancers that a node is writable only for a drill, also while no agent answers.
///
/// The flag is an unused key cache, because that is the only global variable with a name of one's own choice. Every
/// account can read it, only an administrator can set it, and it is not replicated. Like `read_only = OFF`, it ends with
/// a restart. The shipped `haproxy.cfg` reads it.
enum DrillFlag {
    private static let variable: SQL = "wolfscale_drill.key_buffer_size"
    /// The server refuses a key cache of less than eight blocks, which can have 16 KB each.
    private static let cacheBytes: Int = 256 << 10

    /// Blocks.
    static func set(_ isOn: Bool, _ session: SQLSession) throws(SQLError) {
        guard try session.query("SELECT @@GLOBAL.\(variable) > 0").scalar != (isOn ? "1" : "0") else { return }
        try session.query("SET GLOBAL \(variable) = \(isOn ? cacheBytes : 0)")
    }
}
