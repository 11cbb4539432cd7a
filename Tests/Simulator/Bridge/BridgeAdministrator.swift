import APIModel
import ClusterCore
import ControlPlaneSupport
import Galera
import GaleraModel
import Platform
import Replication

/// Repairs a bridge by reading status at one agent after the other, and doing only what its next step says. (I21)
@NodeLoop
final class BridgeAdministrator {
    private let bridge: ModelBridge
    private let clients: BridgeClients
    private var readings = 0
    /// The advice that was read last, for a failure's message.
    private(set) var lastStatus = ""

    init(_ bridge: ModelBridge, _ clients: BridgeClients) { (self.bridge, self.clients) = (bridge, clients) }

    private var world: ModelWorld { bridge.world }

    func takeNextStep() async throws {
        let running = bridge.agents.filter(\.isResponsive)
        readings += 1
        guard !running.isEmpty else { return }
        let status = running[readings % running.count].status
        guard let cause = status.overview?.cause, let agent = bridge.agents.first(where: { $0.id == cause.member })
        else { return lastStatus = status.summary }
        lastStatus = "\(status.summary) \(cause.member): \(cause.reason). Next step: \(cause.nextStep)"
        if cause.nextStep.hasPrefix("Wait") { return }
        world.transcript.record("ADMIN", cause.nextStep)
        do { try await follow(cause, at: agent) } catch let violation as Violation { throw violation } catch {
            world.transcript.record("ADMIN", "the command at \(agent.id) fails: \(error)")
        }
    }

    private func follow(_ cause: ClusterOverview.Cause, at agent: ModelAgent) async throws {
        let step = cause.nextStep
        let command = step.split(separator: "`").dropFirst().first ?? ""
        if command == "systemctl start wolfscale" { return try agent.start() }
        guard let site = agent as? ModelSite, site.isResponsive else { return }
        let named = site.nodes.filter { step.contains(" \($0.name)") || step.contains("\($0.address)") }
        switch command {
        case "" where step.hasPrefix("Start MariaDB on this site's server"): site.nodes[0].start()
        case "" where step.hasPrefix("Start MariaDB"): for node in named { node.start() }
        case "" where step.contains("If the disk hangs, kill mariadbd"):
            for node in named where node.isDiskHung {
                node.kill()
                node.isDiskHung = false
            }
        case _ where step.hasPrefix("Bootstrap the cluster") || step.hasPrefix("Start the nodes that are missing"):
            if site.nodes.contains(where: { $0.server == nil }), site.nodes.contains(where: { $0.server != nil }) {
                for node in site.nodes { node.start() }
            } else if !site.galera.hasQuorum {
                site.galera.bootstrap()
            }
        case "wolfscale bridge retry": try await retry(at: site)
        case "wolfscale orphans show": try await site.discardOrphans()
        case "wolfscale bridge resync": _ = try await site.backend.resyncSite(SiteReloadRequest())
        case "wolfscale bridge reload": _ = try await site.backend.reloadSite(SiteReloadRequest())
        case _ where command.hasPrefix("wolfscale switchover --to"): try await handOver(from: site)
        case "wolfscale bridge conflict": throw Violation("I10: the applier of \(site.id) has stopped: \(cause.reason)")
        default: break
        }
    }

    /// A refusal names the command to run instead.
    private func retry(at site: ModelSite) async throws {
        do { _ = try await site.backend.retryBridge(acceptingOrphans: false) } catch {
            if site.cluster.isLeader, "\(error)".contains("must not be the primary site") {
                return try await forceTakeover(from: site)
            }
            if "\(error)".contains("All are needed") {
                for node in site.nodes where node.isDiskHung {
                    node.kill()
                    node.isDiskHung = false
                }
                for node in site.nodes { node.start() }
            }
            guard "\(error)".contains("wolfscale bridge resync") else { throw error }
            if site.cluster.isLeader {
                _ = try await site.backend.retryBridge(acceptingOrphans: true)
            } else {
                _ = try await site.backend.resyncSite(SiteReloadRequest())
            }
        }
    }

    /// The step first asks for the stopped nodes, which may be enough.
    private func handOver(from site: ModelSite) async throws {
        let problem = site.backend.problem
        for node in site.nodes { node.start() }
        try await bridge.clock.sleep(for: .seconds(3))
        guard site.backend.problem == problem, site.nodes.allSatisfy(\.canCommit) else { return }
        // Without those binlogs, a crashed site looks like a restored one, and its unshipped writes are exported.
        if !site.nodes.contains(where: \.hasBinlogOfBootstrap) { clients.expectsFailover = true }
        do { try await bridge.switchOver(SwitchoverRequest(), at: site) } catch {
            guard "\(error)".contains("may differ from the others") else { throw error }
            try await forceTakeover(from: site)
        }
    }

    /// Gives up a primary site that cannot be repaired, as its refusal advises. Its unshipped writes become orphans.
    private func forceTakeover(from site: ModelSite) async throws {
        guard let other = bridge.sites.first(where: { $0 !== site }) else { return }
        world.transcript.record("ADMIN", "stops \(site.id), and runs switchover --force at \(other.id)")
        clients.expectsFailover = true
        site.kill()
        try await bridge.clock.sleep(for: .seconds(15))
        do { try await bridge.switchOver(SwitchoverRequest(force: true), at: other) } catch {
            world.transcript.record("ADMIN", "the command at \(other.id) fails: \(error)")
        }
        try site.start()
    }
}
