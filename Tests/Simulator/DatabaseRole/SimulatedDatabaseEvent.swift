import ClusterCore

/// What happens at a node beside its Raft.
enum SimulatedDatabaseEvent {
    /// The order's statement reaches the server.
    case act(RoleOrder<DatabaseAction>, life: Int, process: Int)
    /// Its outcome reaches the database role.
    case finish(RoleOrder<DatabaseAction>, life: Int, DatabaseOutcome)
    /// Clients write.
    case clients
    /// The capture reads the binlog.
    case capture(life: Int, connection: Int)
    /// An ACK arrives.
    case acknowledge(process: Int, connection: Int, through: Int)
    /// The replica applies.
    case apply(process: Int)
    /// The agent hears that the process ended.
    case serverLost(life: Int, process: Int)
    /// The agent compares the server with what it must be.
    case look(life: Int, process: Int)
}
