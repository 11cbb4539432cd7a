import ClusterCore
import Testing

@testable import MariaDBServer
@testable import Probes

/// What is wrong with a database, from one look at it.
@Suite struct ServerRoleRequirementsTests {
    private func findings(
        _ role: ServerRoleRequirements.ServerRole, clients: Int = 1, binlog: String = "0-1-9", slave: String = "0-1-9"
    ) -> ServerRoleRequirements.PolledState {
        let position = GTIDPosition(binlog) ?? GTIDPosition()
        let observation = DatabaseObservation(
            version: nil, versionText: "", serverID: 1, isReadOnly: role == .replica, uptimeSeconds: 1,
            sessionOpenedAt: .now,
            slavePosition: GTIDPosition(slave) ?? GTIDPosition(), binlogPosition: position,
            binlogState: GTIDState(binlog) ?? GTIDState(),
            semiSync: .init(
                isEnabled: true, isHolding: true, clients: clients, waitingSessions: 0, unacknowledged: 0))
        var variables: [String: String] = [:]
        for setting in ServerRoleRequirements.settings(role, serverID: 1) { variables[setting.name] = setting.value }
        let channel = ReplicaStatusRow(["Slave_IO_Running": "Yes", "Slave_SQL_Running": "Yes"])
        return ServerRoleRequirements.PolledState(
            observation: observation, variables: variables, channel: role == .replica ? channel : nil,
            captured: GTIDPosition("0-1-9") ?? GTIDPosition())
    }

    @Test(arguments: [ServerRoleRequirements.ServerRole.primary, .replica])
    func aGoodDatabaseIsLeftAlone(_ role: ServerRoleRequirements.ServerRole) {
        #expect(ServerRoleRequirements.deviation(findings(role), role, serverID: 1) == nil)
    }

    @Test(arguments: [ServerRoleRequirements.ServerRole.primary, .replica])
    func everySettingIsCompared(_ role: ServerRoleRequirements.ServerRole) {
        for setting in ServerRoleRequirements.settings(role, serverID: 1) {
            var changed = findings(role)
            changed.variables[setting.name] = "something else"
            guard case .repairable(let reason)? = ServerRoleRequirements.deviation(changed, role, serverID: 1) else {
                Issue.record("\(setting.name) was not compared")
                continue
            }
            #expect(reason.contains(setting.name))
        }
    }

    @Test func aReplicaThatSomebodyWroteToIsNotLeftAlone() {
        var found = findings(.replica)
        found.localWrite = GTID(domain: 0, server: 1, sequence: 10)
        let expected = "somebody wrote to it directly (transaction 0-1-10)"
        #expect(ServerRoleRequirements.deviation(found, .replica, serverID: 1) == .repairable(expected))
    }

    /// It may have been told to skip transactions.
    @Test func aChannelThatSomebodyStartedIsNotLeftAlone() {
        var found = findings(.replica)
        found.channelWasStarted = true
        #expect(ServerRoleRequirements.deviation(found, .replica, serverID: 1) != nil)
    }

    @Test func aMaximumAllowsLess() {
        var found = findings(.primary)
        found.variables["max_allowed_packet"] = "1048576"
        #expect(ServerRoleRequirements.deviation(found, .primary, serverID: 1) == nil)
        found.variables["max_allowed_packet"] = "1073741824"
        #expect(ServerRoleRequirements.deviation(found, .primary, serverID: 1) != nil)
        found = findings(.primary)
        found.variables["max_statement_time"] = "0.000000"
        #expect(ServerRoleRequirements.deviation(found, .primary, serverID: 1) == nil)
        found.variables["max_statement_time"] = "0.500000"
        #expect(ServerRoleRequirements.deviation(found, .primary, serverID: 1) != nil)
    }

    @Test func aBinaryLogThatBeganAnewIsMoreThanADeviation() {
        let found = ServerRoleRequirements.deviation(findings(.primary, binlog: "0-1-1"), .primary, serverID: 1)
        guard case .historyLost? = found else {
            Issue.record("\(String(describing: found))")
            return
        }
    }

    /// After a commit that waited too long, `rpl_semi_sync_master_enabled` stays ON.
    @Test func semiSyncThatSwitchedItselfOffIsADeviation() {
        var found = findings(.primary)
        found.observation.semiSync.isHolding = false
        #expect(ServerRoleRequirements.deviation(found, .primary, serverID: 1) != nil)
        // A replica holds no commits.
        found = findings(.replica)
        found.observation.semiSync.isHolding = false
        #expect(ServerRoleRequirements.deviation(found, .replica, serverID: 1) == nil)
    }

    @Test func aStoppedChannelIsStartedAgain() {
        var found = findings(.replica)
        found.channel = ReplicaStatusRow(["Slave_IO_Running": "No", "Slave_SQL_Running": "No"])
        #expect(ServerRoleRequirements.deviation(found, .replica, serverID: 1) != nil)
        found.channel = nil
        #expect(ServerRoleRequirements.deviation(found, .replica, serverID: 1) != nil)
    }
}
