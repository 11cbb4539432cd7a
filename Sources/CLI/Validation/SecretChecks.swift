import APIModel
import Config
import Foundation
import MariaDBClient
import MariaDBServer
import Platform

/// Checks that the configured secrets are those of the database, of the running agent and of the other members.
///
/// The findings are warnings, because the agent starts despite them. Other checks report what cannot be reached.
struct SecretChecks {
    let configuration: Configuration

    func run() async -> [DiagnosticCheck] { password() + (await runningAgent()) }

    private func password() -> [DiagnosticCheck] {
        let paths: MariaDBPaths = MariaDBPaths(dataDirectory: configuration.node.dataDirectory)
        // A delayed member has the accounts of the past.
        guard configuration.database.managed, configuration.replication.delaySeconds == 0,
            var login = AgentAccount.existing(paths)?.login(paths)
        else { return [] }
        login.readTimeout = .seconds(10)
        guard let session = try? SQLSession(login) else { return [] }
        defer { session.close() }
        guard let problem = try? ApplicationPasswordCheck.problem(configuration, session) else { return [] }
        return [DiagnosticCheck(problem.code.rawValue, .warning, problem.sentence)]
    }

    private func runningAgent() async -> [DiagnosticCheck] {
        guard AgentLockProbe.holder(dataDirectory: configuration.node.dataDirectory) == .held,
            let api = try? LocalAgentClient(configuration),
            let status: NodeStatus = try? await api.call(.get, "/status", timeout: .seconds(5)),
            let cluster: ClusterStatus = try? await api.call(.get, "/cluster", timeout: .seconds(5))
        else { return [] }
        let changed: [DiagnosticCheck] = (status.problems ?? []).filter { $0.code == .secretChanged }.map {
            DiagnosticCheck($0.code.rawValue, .warning, $0.sentence)
        }
        return changed
            + cluster.members.compactMap { member in
                guard let condition = member.condition, condition.code == .secretMismatch else { return nil }
                return DiagnosticCheck(
                    ProblemCode.secretMismatch.rawValue, .warning, "\(member.id): \(condition.sentence)")
            }
    }
}
