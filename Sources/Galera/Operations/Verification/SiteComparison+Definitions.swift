import APIModel
import ClusterCore
import Config
import DataTransfer
import MariaDBClient
import Platform
import ReplicatedLog
import Replication
import Verification

/// The comparison of the sites' schema and account definitions.
extension SiteComparison {
    private static let passesMax = 3
    private nonisolated static let definitionsTimeout = Duration.seconds(75)

    /// Compares the definitions, and records and returns the differences.
    ///
    /// - Parameter known: The differences that are already recorded for the standby site. They are returned if this node
    ///   shares them.
    func compareDefinitions(only: String?, _ nodes: ComparedNodes, known: [SchemaAndGrantDefinitions.Difference])
        async throws -> [SchemaAndGrantDefinitions.Difference]
    {
        verifier.status.table = "definitions"
        let other: Member = nodes.standby
        let recorded: Set<SchemaAndGrantDefinitions.Difference> = Set(known)
        let findings: CrossSiteSchemaComparison.Findings
        do {
            findings = try await persistentFindings(only: only, nodes, known: recorded)
        } catch let refusal as ComparisonRefused {
            verifier.skip("accounts and definitions, because \(refusal)")
            return known
        }
        let reference: String = nodes.primaryNode == nil ? "the primary site" : "the node in use"
        verifier.record(
            findings.differences.filter { !recorded.contains($0) }.map { difference in
                var reported = difference.reported(at: nodes.place(primary: identity.nodeID), reference: reference)
                reported.node = nodes.memberID(primary: identity.nodeID)
                return reported
            })
        guard nodes.endpoint == nil else { return findings.differences }
        let owners = [
            (other.id, findings.kept.filter { $0.leader == nil }),
            (identity.nodeID, findings.kept.filter { $0.member == nil }),
        ]
        for (id, kept) in owners where !kept.isEmpty {
            verifier.skip("what only \(id) has, and kept when it was loaded: \(Self.list(kept.map(\.name)))")
        }
        if !findings.serviceAccounts.isEmpty {
            verifier.skip(
                "service accounts that differ at \(other.id): \(Self.list(findings.serviceAccounts.sorted()))")
        }
        return findings.differences
    }

    /// The differences among `known` in whose table another node of this site agrees with the standby site.
    func outvotedDefinitions(
        only: String?, among known: [SchemaAndGrantDefinitions.Difference], by others: [ComparedNodes]
    ) async throws -> Set<SchemaAndGrantDefinitions.Difference> {
        var outvoted: Set<SchemaAndGrantDefinitions.Difference> = []
        for nodes in others where nodes.primaryNode != nil && !known.isEmpty {
            // A node that cannot be read has no vote. Its own comparison reports the error.
            guard let found = try? await pass(only: only, nodes).differences else { continue }
            let theirs: [ExactText: [SchemaAndGrantDefinitions.Difference]] = Dictionary(
                grouping: found, by: \.object.exact)
            for (object, differences) in Dictionary(grouping: known, by: \.object.exact)
            where Set(differences) == Set(theirs[object] ?? []) {
                outvoted.formUnion(differences)
            }
        }
        try Task.checkCancellation()
        return outvoted
    }

    private static func list(_ names: [String]) -> String {
        let limit: Int = DataVerificationRunner.listedMax
        return names.prefix(limit).joined(separator: ", ") + (names.count > limit ? ", …" : "")
    }

    /// Definitions are not part of a snapshot, and a DDL statement may be in flight. So the standby site catches up before each
    /// pass, and only differences that every pass finds count.
    private func persistentFindings(
        only: String?, _ nodes: ComparedNodes, known: Set<SchemaAndGrantDefinitions.Difference>
    ) async throws -> CrossSiteSchemaComparison.Findings {
        var lasting = CrossSiteSchemaComparison.Findings()
        var (passes, failures) = (0, 0)
        while passes == 0 || passes < Self.passesMax && !known.isSuperset(of: lasting.differences) {
            // The first pass at another node follows that at the nodes in use, for which the standby has just caught up.
            if nodes.endpoint == nil || passes + failures > 0 {
                try await snapshots.withSnapshots(ComparedNodes(standby: nodes.standby)) { _ in }
            }
            do {
                var found = try await pass(only: only, nodes)
                let before = Set(lasting.differences)
                if passes > 0 { found.differences.removeAll { !before.contains($0) } }
                lasting = found
                passes += 1
            } catch {
                // A DDL statement can abort a query, or drop a sequence that it names.
                failures += 1
                if error is ComparisonRefused || Task.isCancelled || failures == Self.passesMax { throw error }
            }
        }
        return lasting
    }

    private func pass(only: String?, _ nodes: ComparedNodes) async throws -> CrossSiteSchemaComparison.Findings {
        guard case .sourcing(.running(let id), _) = site.state else {
            throw AgentError(
                "this site does not send its transactions now (it is \(site.state.name)); see `wolfscale status`")
        }
        let primary = SiteSchemaReader(site[id].login, serviceAccounts: configuration.galera.serviceAccounts)
        defer { primary.close() }
        if let node = nodes.primaryNode {
            try await node.require(.verify)
            for endpoint in [site[id], node] { _ = try await endpoint.observe(inSync: true) }
            let reader = SiteSchemaReader(node.login, serviceAccounts: configuration.galera.serviceAccounts)
            defer { reader.close() }
            return try await CrossSiteSchemaComparison(primary: primary, askStandby: reader.answer).run(only: only)
        }
        let comparison = CrossSiteSchemaComparison(primary: primary) { [self] request in
            try await snapshots.ask(nodes.addressed(request), nodes.standby, within: Self.definitionsTimeout)
        }
        return try await comparison.run(only: only)
    }
}
