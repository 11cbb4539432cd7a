import ClusterCore

/// What exists before a bridge is installed, and how the operator deviates from the manual. Site A is in production.
public struct InstallationScenario: Sendable {
    /// What site B holds.
    public enum Standby: Sendable {
        case empty
        case unrelatedData
        case replicated(Route, Positioning, LinkState)
    }

    /// The native channels. C is an ordinary server.
    public enum Route: CaseIterable, Sendable {
        /// A → B.
        case oneWay
        /// A → B → A.
        case circular
        /// A → C → B.
        case relayed
        /// A → B → C → A.
        case ring

        var returnsToA: Bool { self == .circular || self == .ring }
    }

    public enum Positioning: CaseIterable, Sendable { case gtid, fileAndPosition }

    /// The state of the channel into site B. All other channels run.
    public enum LinkState: Sendable { case running, stopped, removed }

    public enum Mistake: CaseIterable, Sendable {
        case bPreparedFirst, bootstrapBeforePrepare, joinBeforePrepare, reloadInsteadOfAdopt, bootstrapAtB, sameNumber,
            prepareTwice
    }

    public var a: ExistingCluster
    public var b: ExistingCluster
    public var standby: Standby
    /// Ordinary replicas of site A's last node.
    public var replicas: [Positioning]
    public var mistakes: [Mistake]
    /// Whether the agents' configurations set `node.role`.
    public var configuresRoles: Bool = false
    /// Whether they name a `password_file` that `bridge prepare` must create, instead of a `password`.
    public var usesPasswordFile: Bool = true

    public init(
        a: ExistingCluster = ExistingCluster(), b: ExistingCluster = ExistingCluster(), standby: Standby = .empty,
        replicas: [Positioning] = [], mistakes: [Mistake] = []
    ) {
        (self.a, self.b, self.standby, self.replicas, self.mistakes) = (a, b, standby, replicas, mistakes)
    }

    public init(seed: UInt64) {
        var generator: SplitMix64 = SplitMix64(seed: seed)
        func pick<Value>(_ values: [Value]) -> Value { values[Int(generator.next() % UInt64(values.count))] }
        func oneIn(_ count: UInt64) -> Bool { generator.next() % count == 0 }

        var common: ExistingCluster = ExistingCluster(pick(ExistingCluster.Profile.allCases))
        if oneIn(3) {
            common.enableBinlog()
            common.hasGTIDMode = true
        }
        common.hasBinlogNamePerNode = oneIn(3)
        if common.retentionDays == 0 { common.retentionDays = pick([0, 10, 35]) }
        self.init(a: common, b: common)
        (a.nodes, b.nodes) = (pick([1, 1, 1, 1, 2, 2, 2, 3]), pick([1, 1, 1, 1, 1, 2, 2, 3]))
        (a.serverID, b.serverID) = pick([(1, 1), (1, 1), (1, 20), (10, 20), (201, 101)])
        if oneIn(3) { (a.hasServerIDPerNode, b.hasServerIDPerNode) = (true, true) }
        if common.hasGTIDMode {
            (a.domain, b.domain) = pick([(1, 2), (2, 1), (70, 80), (0, 0), (0, 1), (1, 1)])
            if oneIn(2) { (a.firstLocalDomain, b.firstLocalDomain) = (1_000, 2_000) }
        }
        (a.timeZone, b.timeZone) = pick([("SYSTEM", "SYSTEM"), ("+02:00", "+02:00"), ("-05:00", "+05:30")])
        let link: Standby = .replicated(
            pick([.oneWay, .circular] + Route.allCases), pick(Positioning.allCases),
            pick([.running, .running, .stopped, .removed]))
        standby = pick([.empty, .unrelatedData, link, link, link])
        if oneIn(3) { replicas = [pick(Positioning.allCases)] }
        if oneIn(2) { mistakes = Mistake.allCases.filter { _ in oneIn(3) } }
        configuresRoles = oneIn(2) && !mistakes.contains(.bootstrapAtB)
        usesPasswordFile = oneIn(2)
        satisfyNativeReplication()
    }

    /// Changes the settings with which the scenario's channels would not work.
    public mutating func satisfyNativeReplication() {
        if !replicas.isEmpty { a.enableBinlog() }
        guard case .replicated(let route, _, _) = standby else { return }
        a.enableBinlog()
        if a.serverID == b.serverID { b.serverID += 50 }
        guard route.returnsToA else { return }
        b.enableBinlog()
        // A node discards only the events with its own server_id. Those of its neighbours would circle forever.
        (a.hasServerIDPerNode, b.hasServerIDPerNode) = (false, false)
    }

    /// Whether site B must join without a reload.
    var expectsAdoption: Bool {
        guard case .replicated = standby else { return false }
        return !mistakes.contains(.reloadInsteadOfAdopt)
    }
}

extension InstallationScenario: CustomStringConvertible {
    public var description: String {
        var link: String = "\(standby)"
        if case .replicated(let route, let positioning, let state) = standby {
            link = "\(route), \(positioning), \(state)"
        }
        return """
              A: \(a)
              B: \(b)
              standby: \(link); replicas: \(replicas.map { "\($0)" }); mistakes: \(mistakes.map { "\($0)" }); \
            node.role: \(configuresRoles ? "set" : "unset"); password: \(usesPasswordFile ? "file" : "inline")
            """
    }
}
