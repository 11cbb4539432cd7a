import Platform

/// What the simulator can run. A seed determines a whole run.
enum SimulatedSystem: String, CaseIterable, Sendable {
    /// Raft and the replicated log, on simulated disks and networks.
    case logs
    /// The same, while the votes move between two sites.
    case sites
    /// Clusters with model databases.
    case databases
    /// The same, with clean restarts of the databases at any time, as for an upgrade.
    case restarts
    /// Clusters whose databases skip syncs, with power cuts of one host or of all.
    case power
    /// Client sessions at the proxy.
    case proxy
    /// The production backend of a bridge on model Galera clusters, with any layout, fault and command.
    case bridges
    /// The same with a witness, and so with leases and automatic failover.
    case leases
    /// The same, but nearly all faults are power cuts.
    case blackouts
    /// The same, but one site or two are ordinary servers.
    case servers
    /// The same, but each round begins with a drill.
    case drills
    /// The same with a delayed site, which is often held and rolled forward.
    case delays
    /// A bridge of which all but the primary site fails, for long too. That site must keep taking writes.
    case outages
    /// Hosts that form a cluster without a manual bootstrap, and lose their disks.
    case formation

    /// Runs one seed, and throws if an invariant is violated.
    ///
    /// - Returns: What happened in the run, for display.
    @discardableResult
    func run(seed: UInt64, tracing: Bool = false) async throws -> String {
        switch self {
        case .logs: "\(try await Self.runLogs(Scenario(seed: seed, steps: Self.steps), tracing: tracing))"
        case .sites: "\(try await Self.runSites(seed: seed, tracing: tracing))"
        case .databases: "\(try await Self.runDatabases(seed: seed, tracing: tracing))"
        case .restarts: "\(try await Self.runDatabases(seed: seed, restarts: true, tracing: tracing))"
        case .power: "\(try await Self.runDatabases(seed: seed, skipsSyncs: true, tracing: tracing))"
        case .proxy: "\(try await Self.runProxy(seed: seed, tracing: tracing))"
        case .bridges, .leases, .blackouts, .servers, .drills, .delays:
            "\(try await BridgeSimulation.run(seed: seed, focus: bridgeFocus ?? .everything, isTracing: tracing))"
        case .outages: "\(try await OutageSimulation.run(seed: seed, isTracing: tracing))"
        case .formation: "\(try Self.runFormation(seed: seed))"
        }
    }

    /// Nil unless this system is a ``BridgeSimulation``.
    var bridgeFocus: BridgeSimulation.Focus? {
        switch self {
        case .bridges: .everything
        case .leases: .witness
        case .blackouts: .powerCuts
        case .servers: .ordinaryServers
        case .drills: .drills
        case .delays: .delay
        case .logs, .sites, .databases, .restarts, .power, .proxy, .outages, .formation: nil
        }
    }

    /// The length of one run of a cluster.
    static let steps = 20_000

    static func runLogs(_ scenario: Scenario, tracing: Bool = false) async throws -> Simulation.Counts {
        let simulation = Simulation(scenario, tracing: tracing)
        try await run(simulation)
        return simulation.counts
    }

    static func runSites(seed: UInt64, tracing: Bool = false) async throws -> Simulation.Counts {
        var scenario = Scenario(seed: seed, steps: steps)
        scenario.moveVotes()
        return try await runLogs(scenario, tracing: tracing)
    }

    @NodeLoop
    static func runDatabases(
        seed: UInt64, sabotage: DatabaseSabotage? = nil, rebuilds: Bool = true, restarts: Bool = false,
        skipsSyncs: Bool = false, tracing: Bool = false
    ) async throws -> DatabaseWorld.Counts {
        var scenario = Scenario(seed: seed, steps: steps)
        // Retention, membership changes and leadership transfers are covered by `logs`.
        (scenario.trims, scenario.transfers, scenario.changesMembership, scenario.spares) = (false, false, false, 0)
        (scenario.rebuilds, scenario.restarts, scenario.skipsSyncs) = (rebuilds, restarts, skipsSyncs)
        let simulation = Simulation(scenario, tracing: tracing)
        let world = DatabaseWorld(simulation, sabotage: sabotage)
        defer { for agent in world.agents { agent.backend?.crash() } }
        try await run(simulation)
        return world.counts
    }

    static func runProxy(
        seed: UInt64, sabotage: ProxySabotage? = nil, tracing: Bool = false
    ) async throws -> ProxyWorld.Counts {
        let world = ProxyWorld(
            seed: seed, accounts: try await ProxyWorld.accounts(), sabotage: sabotage, tracing: tracing)
        do { try world.run(statements: 4_000) } catch {
            throw Violation("statement \(world.counts.statements): \(error)")
        }
        return world.counts
    }

    static func runFormation(seed: UInt64, sabotage: FormationSabotage? = nil) throws -> FormationWorld.Counts {
        let world = FormationWorld(seed: seed, sabotage: sabotage)
        try world.run(steps: 100_000)
        return world.counts
    }

    private static func run(_ simulation: Simulation, isolation: isolated (any Actor)? = #isolation) async throws {
        do { try await simulation.run() } catch { throw Violation("step \(simulation.counts.steps): \(error)") }
    }
}
