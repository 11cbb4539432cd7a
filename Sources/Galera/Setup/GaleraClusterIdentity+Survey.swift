import ClusterCore
import Config
import MariaDBClient
import Platform
import Probes
import WANLink

extension GaleraClusterIdentity {
    /// Reads the identity of the configured Galera cluster for the membership; nil if this node serves none.
    package static func identify(_ configuration: Configuration) async throws -> GaleraClusterIdentity? {
        try await survey(configuration)?.identity
    }

    /// Like ``identify(_:)``, and also returns all domains in the GTID positions of the cluster's nodes.
    package static func survey(_ configuration: Configuration) async throws
        -> (identity: GaleraClusterIdentity, domains: Set<UInt32>)?
    {
        guard configuration.replication.mode == .async, configuration.node.role.hasDatabase else { return nil }
        let login = try SQLLogin(agentOf: configuration)
        var reasons: [String] = []
        var found: GaleraClusterIdentity?
        var own = GTIDState()
        var domains: Set<UInt32> = []
        for endpoint in configuration.galera.endpoints.sorted(by: { $0.weight > $1.weight }) {
            let name = "\(endpoint.host):\(endpoint.port)"
            let runner = SQLRunner(
                login.configuration(
                    at: PeerAddress(host: endpoint.host, port: endpoint.port),
                    initStatements: GaleraProbe.initStatements),
                name: "identify")
            defer { runner.close() }
            do throws(SQLError) {
                let seen = try await runner.run { session throws(SQLError) in
                    let seen = try GaleraProbe.observe(session, channel: ChannelSource.bridgeChannel)
                    guard GaleraNodeAssessment(seen, expected: nil).verdict.isSynced else { return seen }
                    return try GaleraProbe.observeInSync(session, channel: ChannelSource.bridgeChannel)
                }
                let assessment = GaleraNodeAssessment(seen, expected: nil)
                guard assessment.verdict.isSynced else {
                    reasons.append("\(name) is \(assessment.verdict.rawValue): \(assessment.reason)")
                    continue
                }
                if found == nil {
                    found = GaleraClusterIdentity(stateID: seen.stateID, domain: seen.domain, baseline: "")
                }
                // The baseline covers only the cluster's own domain; others are node-local or third-party. Every node
                // is asked, because after a state transfer a node's binlog begins at a GTID that nobody wrote.
                own.advance(to: GTIDState(seen.binlogState.gtids.filter { $0.domain == found?.domain }))
                domains.formUnion(seen.position.gtids.map(\.domain))
            } catch {
                let address: PeerAddress = PeerAddress(host: endpoint.host, port: endpoint.port)
                let refusal: String? = try await BlockingThread.run("identify") {
                    login.refusal(ofProductAt: address, after: error)
                }
                if let refusal { throw AgentError(refusal) }
                reasons.append("\(name): \(error)")
            }
        }
        found?.baseline = own.description
        if let found { return (found, domains) }
        throw AgentError(
            "no healthy Galera node to start from: \(reasons.joined(separator: "; ")). A bridge must reach its cluster once to "
                + "record its UUID. If the agent has no account there yet, run `wolfscale bridge prepare`")
    }
}
