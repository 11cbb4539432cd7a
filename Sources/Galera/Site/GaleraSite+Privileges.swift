import APIModel
import MariaDBClient
import Platform

extension MonitoredGaleraNode {
    /// Throws a ``MissingPrivilegesError`` unless the agent's account can use the feature on this node.
    func require(_ feature: BridgeFeature) async throws {
        let privileges: AccountPrivileges = try await control.run(deadline: Self.controlDeadline) {
            session throws(SQLError) in
            // A session keeps the global privileges that it had at its login. SET ROLE reloads them.
            let role: String? = try session.query("SELECT CURRENT_ROLE()").scalar
            try session.query("SET ROLE \(role.map { SQLSession.quoted($0) } ?? "NONE")")
            return try AccountPrivileges(session)
        }
        guard let obstacle = privileges.obstacle(to: feature) else { return }
        throw MissingPrivilegesError(description: "\(name): \(obstacle)")
    }
}

extension GaleraSite {
    /// Why the agent's account cannot use the feature at this site; nil if it can. Skips nodes that do not answer.
    func privilegeObstacle(to feature: BridgeFeature) async -> String? {
        for node in managedNodes where node.isReachable {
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
