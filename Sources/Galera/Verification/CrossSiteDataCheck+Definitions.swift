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
extension CrossSiteDataCheck {
    private static let passesMax = 3
    private nonisolated static let definitionsTimeout = Duration.seconds(75)

    /// Compares the definitions and records the differences. Returns the tables whose rows cannot be compared.
    func compareDefinitions(only: String?, with other: Member) async throws -> TablesWithSchemaDrift {
        verifier.status.table = "definitions"
        let findings: CrossSiteSchemaComparison.Findings
        do { findings = try await persistentFindings(only: only, with: other) } catch let refusal as RequestRefused {
            verifier.skip("accounts and definitions, because \(refusal)")
            return TablesWithSchemaDrift()
        }
        verifier.record(findings.differences.map { $0.reported(at: other.id, reference: "the primary site") })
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
        return TablesWithSchemaDrift(names: Set(findings.differences.map(\.object.exact)))
    }

    private static func list(_ names: [String]) -> String {
        let limit: Int = DataVerificationRunner.listedMax
        return names.prefix(limit).joined(separator: ", ") + (names.count > limit ? ", …" : "")
    }

    /// Definitions are not part of a snapshot, and a DDL statement may be in flight. So the standby site catches up before each
    /// pass, and only differences that every pass finds count.
    private func persistentFindings(
        only: String?, with other: Member
    ) async throws -> CrossSiteSchemaComparison.Findings {
        var lasting = CrossSiteSchemaComparison.Findings()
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
                if error is RequestRefused || Task.isCancelled || failures == Self.passesMax { throw error }
            }
        }
        return lasting
    }

    private func pass(only: String?, with other: Member) async throws -> CrossSiteSchemaComparison.Findings {
        guard case .sourcing(.running(let id), _) = site.state else {
            throw AgentError("this site does not send its transactions now (it is \(site.state.name))")
        }
        let primary = SiteSchemaReader(site[id].login, serviceAccounts: configuration.galera.serviceAccounts)
        defer { primary.close() }
        let comparison = CrossSiteSchemaComparison(primary: primary) { [self] request in
            try await ask(request, other, within: Self.definitionsTimeout)
        }
        return try await comparison.run(only: only)
    }
}
