import ClusterCore

/// What happens at a node beside its Raft.
enum SimulatedDatabaseEvent {
    /// An action's statement reaches the server.
    case act(PendingAction<DatabaseRoleMachine>, process: Int)
    /// An action returns its outcome to the reconciler.
    case finish(PendingAction<DatabaseRoleMachine>, RoleActionResult)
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
    case probe(life: Int, process: Int)
    /// The agent decides whether the server may skip syncs.
    case reconcileDurability(life: Int)
    /// A checkpoint or a barrier ends.
    case durabilityStep(life: Int, process: Int, DurabilityMachine.Step)
}
