import APIModel
import ClusterCore
import Config
import ControlPlaneSupport
import GaleraModel
import Platform
import Replication
import Testing

extension ModelBridge {
    /// Calls `test` with a healthy bridge, its primary site (db1) and its standby site (db2).
    static func with(
        _ layout: Layout = Layout(), configure: @escaping @NodeLoop (inout Configuration) -> Void = { _ in },
        _ test: @escaping @NodeLoop (ModelBridge, ModelSite, ModelSite) async throws -> Void
    ) async throws {
        try await simulate(layout, configure: configure) { bridge in
            try await bridge.start()
            try await bridge.clock.sleep(for: .seconds(2))
            try await test(bridge, bridge.sites[0], bridge.sites[1])
        }
    }

    /// Cuts an agent's links, and waits until its reports have expired. The returned function restores them.
    @discardableResult
    func lose(_ agent: ModelAgent) async throws -> @NodeLoop () -> Void {
        let repair = isolate(agent)
        try await clock.sleep(for: .seconds(5))
        return repair
    }

    /// Inserts a row, and waits until the site's agent has committed it to its log.
    @discardableResult
    func commit(_ id: Int, at site: ModelSite) async throws -> GTIDPosition {
        let last = site.cluster.last
        try site.insert(id)
        try await wait("row \(id) is in the log") { site.cluster.committed > last }
        return try await site.cluster.position(through: site.cluster.committed)
    }

    /// Waits until the bridge is healthy with the same rows on all nodes, which must be these.
    func expectRows(_ ids: [Int], location: SourceLocation = #_sourceLocation) async throws {
        try await settle()
        #expect(sites[0].galera.rows.keys.sorted() == [0] + ids, sourceLocation: location)
    }

    func expectRefusal(
        _ fragment: String, _ request: SwitchoverRequest, at site: ModelSite,
        location: SourceLocation = #_sourceLocation
    ) async {
        do {
            try await switchOver(request, at: site)
            Issue.record("the switchover was not refused", sourceLocation: location)
        } catch {
            #expect(
                (error as? AdministrationError)?.reason.contains(fragment) == true, "\(error)", sourceLocation: location
            )
        }
    }

    func hasLogged(_ text: String) -> Bool { world.transcript.lines.contains { $0.contains(text) } }
}

extension ModelSite {
    var voters: [String] { cluster.membership.voters.map(\.id) }

    /// Inserts a row as an application.
    func insert(_ id: Int) throws {
        try (nodes.first(where: \.canCommit) ?? nodes[0]).write([ModelChange(id: id, after: id)])
    }
}
