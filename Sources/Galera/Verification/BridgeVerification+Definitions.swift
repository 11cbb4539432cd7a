import APIModel
import ClusterCore
import DataTransfer
import Platform
import ReplicatedLog
import Replication
import Verification

/// The comparison of the sites' schema and account definitions.
extension BridgeVerification {
    private static let passesMax = 3

    /// Compares the definitions and records the differences. Returns the tables whose rows cannot be compared.
    func compareDefinitions(only: String?, with other: Member) async throws -> DifferingTables {
        let name = only.flatMap { TableRange.Name($0) }
        if let only, name == nil { throw AgentError("there is no table \(only); write SCHEMA.TABLE") }
        status.table = "definitions"
        let findings: SiteDefinitionComparison.Findings
        do { findings = try await lastingFindings(only: name, with: other) } catch let refusal as Refusal {
            skip("accounts and definitions, because \(refusal)")
            return DifferingTables()
        }
        let all =
            (status.definitions ?? [])
            + findings.differences.map { $0.reported(at: other.id, reference: "the primary site") }
        if all.count > Self.listedMax { skip("more definitions differ than are listed") }
        status.definitions = Array(all.prefix(Self.listedMax))
        let owners = [
            (other.id, findings.kept.filter { $0.leader == nil }),
            (environment.identity.nodeID, findings.kept.filter { $0.member == nil }),
        ]
        for (id, kept) in owners where !kept.isEmpty {
            let names = kept.prefix(Self.listedMax).map(\.name) + (kept.count > Self.listedMax ? ["…"] : [])
            skip("what only \(id) has, and kept when it was loaded: \(names.joined(separator: ", "))")
        }
        return DifferingTables(names: Set(findings.differences.map(\.object)))
    }

    /// Definitions are not part of a snapshot, and a DDL statement may be in flight. So the standby site catches up before each
    /// pass, and only differences that every pass finds count.
    private func lastingFindings(
        only: TableRange.Name?, with other: Member
    ) async throws -> SiteDefinitionComparison.Findings {
        var lasting = SiteDefinitionComparison.Findings()
        var (passes, failures) = (0, 0)
        while passes == 0 || passes < Self.passesMax && !lasting.differences.isEmpty {
            await close(try await align(with: other), other)
            do {
                var found = try await pass(only: only, with: other)
                let before = Set(lasting.differences)
                if passes > 0 { found.differences.removeAll { !before.contains($0) } }
                lasting = found
                passes += 1
            } catch {
                // A DDL statement can abort a query, or drop a sequence that it names.
                failures += 1
                if error is Refusal || Task.isCancelled || failures == Self.passesMax { throw error }
            }
        }
        return lasting
    }

    private func pass(only: TableRange.Name?, with other: Member) async throws -> SiteDefinitionComparison.Findings {
        guard case .sourcing(.running(let id), _) = bridge.bridge.state else {
            throw AgentError("this site does not send its transactions now (it is \(bridge.bridge.state.name))")
        }
        let primary = SiteDefinitions(bridge.login(to: bridge.site[id]))
        defer { primary.close() }
        let comparison = SiteDefinitionComparison(primary: primary) { [self] request in
            try await ask(request, other, within: .seconds(75))
        }
        return try await comparison.run(only: only)
    }
}
