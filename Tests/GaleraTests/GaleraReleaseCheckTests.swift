import APIModel
import Platform
import Probes
import Testing

@testable import Galera

@Suite struct GaleraReleaseCheckTests {
    private func findings(_ version: String, size: Int = 2, hasChannel: Bool = false)
        -> [DiagnosticCheck]
    {
        var seen = GaleraObservation(syncedIn: "uuid", domain: 1)
        if hasChannel { seen.native.channels = [NativeChannel(["Master_Host": "legacy", "Master_Port": "3306"])] }
        let settings = NodeSettings(variables: ["version": "\(version)-MariaDB-log"])
        return GaleraReleaseCheck.findings(
            (1...size).map { SurveyedNode(name: "n\($0)", configuration: settings, seen: seen) })
    }

    @Test(arguments: [("10.6.21", "10.11.19"), ("10.11.18", "10.11.19"), ("11.4.5", "11.4.13"), ("11.8.8", "11.8.9")])
    func aNativeChannelOnAnAffectedReleaseIsNamedWithTheFix(version: String, fix: String) {
        let found = findings(version, hasChannel: true)
        #expect(found.map(\.result) == [.warning] && found[0].message.contains("Upgrade to \(fix),"))
        #expect(findings(version).map(\.result) == [.ok])
        #expect(findings(version, size: 1, hasChannel: true).isEmpty && findings(fix, hasChannel: true).isEmpty)
    }

    /// The threads are those of a node of 10.11.18 after a `NEXTVAL` from a native channel.
    @Test func aHungNodeIsToldFromABusyOneAndGetsAFullStateTransfer() throws {
        func thread(_ state: String, _ time: Int) -> [String: String] {
            ["User": "system user", "Command": "Sleep", "State": state, "Time": "\(time)"]
        }
        let hung = [
            thread("wsrep aborter idle", 15), thread("wsrep applier committed", 12),
            thread("Waiting for certification", 13),
        ]
        let affected = ServerVersion(10, 11, 18)
        let cause = try #require(NodeStallCause.findHungAppliers(in: hung, of: affected))
        let advice =
            GaleraStall(nodes: ["b2"], cause: cause.kind, blocksWrites: false, duration: .seconds(13))
            .problem(atPrimarySite: false).advice ?? ""
        #expect(advice.contains("delete grastate.dat") && advice.contains("10.11.19"))

        #expect(NodeStallCause.findHungAppliers(in: hung, of: ServerVersion(10, 11, 19)) == nil)
        #expect(NodeStallCause.findHungAppliers(in: Array(hung.prefix(2)), of: affected) == nil)
        for busy in [thread("Commit", 13), thread("After apply log event", 0)] {
            #expect(NodeStallCause.findHungAppliers(in: hung + [busy], of: affected) == nil)
        }
    }
}
