import APIModel
import ClusterCore
import Config
import ControlPlaneSupport
import Foundation
import Galera
import Platform
import Reconciler
import Replication

/// A bridge between model clusters, in virtual time. Its agents run the production backend, consensus and log.
///
/// Site `a` has one row, with the id 0, and becomes the primary. The other sites are empty, and load it.
@NodeLoop
package final class ModelBridge {
    package struct Layout: Sendable {
        /// The number of Galera nodes at each site.
        package var sizes: [Int]
        package var hasWitness: Bool
        /// The indexes of the sites that are one server without Galera.
        package var ordinaryServers: Set<Int>
        /// The indexes of the sites that replicate from site `a` natively, and await their adoption.
        package var nativeReplicas: Set<Int>
        /// More members, which only store the log and vote.
        package var otherMembers: [Member] = []
        /// Whether `wal.max_size_mb` is 1, so that ``ModelBridge/fillLog(at:percent:)`` can reach it.
        package var hasSmallLogs: Bool = false

        package init(
            sizes: [Int] = [3, 3], hasWitness: Bool = false, ordinaryServers: Set<Int> = [],
            nativeReplicas: Set<Int> = []
        ) {
            self.nativeReplicas = nativeReplicas
            self.sizes = sizes.enumerated().map { ordinaryServers.contains($0) ? 1 : $1 }
            (self.hasWitness, self.ordinaryServers) = (hasWitness, ordinaryServers)
        }
    }

    package let world: ModelWorld
    package let network: TestCluster
    package private(set) var sites: [ModelSite] = []
    package private(set) var agents: [ModelAgent] = []
    /// Holds the agents' orphan exports, which are real files.
    private let directory: String

    private static let logLinesOnFailure: Int = 60

    /// Runs `body` on a bridge whose agents have not started. If it throws, the error has the end of their logs.
    package static func simulate<Value: Sendable>(
        _ layout: Layout, seed: UInt64 = 1, isTracing: Bool = false,
        configure: @escaping @NodeLoop (inout Configuration) -> Void = { _ in },
        _ body: @escaping @NodeLoop (ModelBridge) async throws -> Value
    ) async throws -> Value {
        try await VirtualClock.simulate { clock in
            let bridge = try ModelBridge(layout, in: ModelWorld(clock, seed: seed, isTracing: isTracing), configure)
            let result: Result<Value, AgentError>
            do { result = .success(try await body(bridge)) } catch {
                let log = isTracing ? [] : bridge.world.transcript.lines.suffix(logLinesOnFailure)
                result = .failure(AgentError((["\(error)"] + log).joined(separator: "\n    ")))
            }
            try await bridge.remove()
            return try result.get()
        }
    }

    private init(_ layout: Layout, in world: ModelWorld, _ configure: @NodeLoop (inout Configuration) -> Void) throws {
        self.world = world
        network = TestCluster(world.clock)
        let parent = access("/dev/shm", W_OK) == 0 ? "/dev/shm" : NSTemporaryDirectory()
        directory = "\(parent)/wolfscale-model-\(UUID().uuidString)"
        let clusters = zip("abc", layout.sizes).enumerated().map { index, site in
            ModelGaleraCluster(
                String(site.0), domain: UInt32(index + 1), size: site.1,
                isOrdinaryServer: layout.ordinaryServers.contains(index), in: world)
        }
        try clusters[0].nodes[0].commit(ModelWriteSet([ModelChange(id: 0, after: 0)]))
        var members = clusters.map { cluster in
            let baseline = cluster.nodes[0].disk.binlog.state.description
            return TestCluster.member(
                UInt16(cluster.domain), cluster === clusters[0] ? .voter : .learner, site: cluster.name,
                galera: GaleraClusterIdentity(stateID: cluster.stateID, domain: cluster.domain, baseline: baseline))
        }
        for index in layout.nativeReplicas {
            members[index].galera?.awaitsAdoption = true
            clusters[index].nodes[0].replicateNatively(from: clusters[0].nodes[0])
        }
        if layout.hasWitness { members.append(TestCluster.member(UInt16(members.count + 1), .witness).withoutVote) }
        members += layout.otherMembers
        for (index, member) in members.enumerated() {
            let host = try TestHost(member, of: Membership(members), clock: world.clock, transcript: world.transcript)
            (host.seed, host.clockRatePerMille) = (world.chance.next(), world.clockRatePerMille())
            host.configuration.node.dataDirectory = "\(directory)/\(member.id)"
            try FileManager.default.createDirectory(
                atPath: host.configuration.node.dataDirectory, withIntermediateDirectories: true)
            if layout.hasSmallLogs { (host.configuration.wal.maxSizeMB, host.segmentBytesMax) = (1, 64 << 10) }
            configure(&host.configuration)
            if index < clusters.count {
                sites.append(try ModelSite(clusters[index], on: host, in: self))
                agents.append(sites[index])
            } else {
                agents.append(try ModelAgent(on: host, in: self))
            }
        }
    }

    private func remove() async throws {
        world.transcript.record("END", "all hosts are shut down")
        for agent in agents { agent.kill() }
        for node in sites.flatMap(\.nodes) {
            node.isCutOffFromAgent = false
            node.kill()
        }
        // The tasks of the killed agents end when they next wake up.
        try await clock.sleep(for: .seconds(120))
        world.binlogSources = [:]
        try FileManager.default.removeItem(atPath: directory)
    }

    package var clock: VirtualClock { world.clock }
    package var witness: ModelAgent? { agents.first { $0.host.configuration.node.role == .witness } }
    package var primary: ModelSite? { sites.first { $0.state == .primary && $0.cluster.isLeader } }

    /// Starts all agents, and waits until the bridge is healthy.
    package func start() async throws {
        for agent in agents { try agent.start() }
        try await settle()
    }

    /// Waits until the bridge is healthy, and all nodes have the same rows.
    package func settle() async throws {
        try await wait("the bridge is healthy") { isHealthy }
        try await wait("all nodes have the same rows") { hasEqualRows }
    }

    /// Whether every agent reports that all is well, and the votes are where they belong.
    package var isHealthy: Bool {
        guard let primary, primary.nodes.allSatisfy(\.takesClientWrites),
            primary.cluster.membership.voters.count == voterCount,
            agents.allSatisfy({ $0.isResponsive && $0.cluster.membership == primary.cluster.membership })
        else { return false }
        return sites.allSatisfy { site in
            guard site.backend.problem == nil, site.backend.health == .ok else { return false }
            if site === primary { return true }
            let report = primary.cluster.recentReport(of: site.number)
            return site.state == .replica && report?.database == .replica && report?.site?.trouble == nil
        }
    }

    /// With a witness, all members but the delayed sites vote, provided that a site could take over.
    private var voterCount: Int {
        let delayed: Int = sites.count { $0.node.applyDelay.isInForce }
        return witness == nil || sites.count - delayed < 2 ? 1 : agents.count - delayed
    }

    package var hasEqualRows: Bool { sites.flatMap(\.nodes).allSatisfy { $0.rows == sites[0].nodes[0].rows } }

    /// Throws unless `condition` holds within `limit` of virtual time.
    package func wait(
        _ expectation: String, within limit: Duration = .seconds(60), until condition: @NodeLoop () throws -> Bool
    ) async throws {
        if try await clock.wait(upTo: limit, pollingEvery: .milliseconds(50), until: { try condition() }) { return }
        throw AgentError("not within \(limit) of virtual time: \(expectation); \(summary)")
    }

    /// The state of each site, for a failure's message.
    package var summary: String {
        sites.map { site in
            let problem = site.isRunning ? site.backend.problem.map { " (\($0.reason))" } : nil
            return "\(site.id) is \(site.state)\(problem ?? "") with \(site.nodes.map(\.rows.count)) rows"
        }.joined(separator: ", ")
    }

    /// Runs `wolfscale switchover` at a site. Like the real command, it is forwarded to the leader if there is one.
    @discardableResult
    package func switchOver(_ request: SwitchoverRequest, at site: ModelSite) async throws -> SwitchoverResult {
        if let result = try await site.backend.switchover(request) { return result }
        var forwarded = request
        forwarded.origin = site.id
        guard let leader = sites.first(where: { $0.number == site.cluster.leader && $0.isResponsive }),
            let result = try await leader.call({ [forwarded] in try await leader.backend.switchover(forwarded) })
        else { throw AgentError("the leader does not answer") }
        return result
    }

    /// Commits statements that change no row, and that take up this share of a small log.
    package func fillLog(at site: ModelSite, percent: Int = 200) async throws {
        let statement: String = "ANALYZE TABLE shop.t /* \(String(repeating: "x", count: 52_000)) */"
        for _ in 0..<percent / 5 {
            try site.nodes.first(where: \.takesClientWrites)?.commit(ModelWriteSet(statement: statement))
            try await clock.sleep(for: .milliseconds(100))
        }
    }

    /// Cuts all links of an agent, until the returned function is called.
    @discardableResult
    package func isolate(_ agent: ModelAgent) -> @NodeLoop () -> Void {
        let repairs = agents.filter { $0 !== agent }.flatMap {
            [network.cutLink(from: agent.number, to: $0.number), network.cutLink(from: $0.number, to: agent.number)]
        }
        return { for repair in repairs { repair() } }
    }
}
