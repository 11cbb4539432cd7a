import APIModel
import MariaDBClient
import Platform

extension MonitoredGaleraNode {
    /// Throws a ``MissingPrivilegesError`` unless the agent's account can use the feature on this node.
    func require(_ feature: BridgeFeature) async throws {
        // An older session may belong to an account that has been dropped since.
        let runner: SQLRunner = SQLRunner(login, deadline: Self.controlDeadline, name: "privileges")
        defer { runner.close() }
        let obstacle: String? = try await runner.run { session throws(SQLError) in
            try AccountPrivileges(session).obstacle(to: feature)
        }
        if let obstacle { throw MissingPrivilegesError(description: "\(name): \(obstacle)") }
        try await control.run(deadline: Self.controlDeadline) { session throws(SQLError) in
            // A session keeps the global privileges of its login. SET ROLE reloads them, unless its account is gone.
            let role: String? = try session.query("SELECT CURRENT_ROLE()").scalar
            _ = try? session.query("SET ROLE \(role.map { SQLSession.quoted($0) } ?? "NONE")")
        }
    }
}

extension GaleraSite {
    /// Why the agent's account cannot use the feature at this site; nil if it can. Skips nodes that do not answer.
    func privilegeObstacle(to feature: BridgeFeature) async -> String? {
        for node in endpoints where node.isReachable {
            do { try await node.require(feature) } catch {
                if error is MissingPrivilegesError { return "\(error)" }
            }
        }
        return nil
    }

    /// Refuses a command for which the agent's account lacks privileges.
    func require(_ feature: BridgeFeature) async throws(AdministrationError) {
        if let reason = await privilegeObstacle(to: feature) { throw .refused(reason: reason) }
    }
}
