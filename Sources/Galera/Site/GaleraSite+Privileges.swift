import APIModel
import MariaDBClient
import Platform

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
