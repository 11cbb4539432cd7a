import APIModel
import Foundation
import HTTPTypes
import LabSupport
import NIOCore
import Synchronization
import Testing

@testable import API

@Suite struct FullListenerTests {
    @Test(arguments: ["", "GET / HTTP/1.1\r\nCookie: x"])
    func idleConnectionsKeepNoCallerOut(text: String) async throws {
        var configuration = HTTPAPIConfiguration()
        configuration.connectionsMax = 16
        try await withAPI(configuration) { first in
            let idle = IdleConnections(60, port: first.port, sending: text)
            try await APIClient.with(port: first.port) { client in
                for path in ["/health/live", "/orphans"] {
                    let answer = try await client.execute(uri: path, method: .get)
                    #expect(answer.status == .ok, "\(path)")
                }
            }
            #expect(idle.count == 60)
            await #expect(throws: (any Error).self, "the oldest idle connection is closed") {
                try await first.execute(uri: "/health/live", method: .get)
            }
        }
    }

    @Test func aDocumentOfManyObjectsIsRefusedBeforeItFillsTheMemory() {
        let text = "[" + String(repeating: "{},", count: JSONParser.containersMax) + "1]"
        #expect(throws: JSONError.self) { try JSONParser.parse(Array(text.utf8)) }
    }
}

@Suite struct RowValueTests {
    @Test(arguments: [APIRole.monitor, .read])
    func theKeysOfDifferingRowsNeedARoleThatReadsRows(role: APIRole) async throws {
        let cluster = FakeCluster()
        let difference = DataVerificationStatus.RowDifference(
            node: "db2", table: "shop.users", keys: ["ann@example.org"])
        cluster.state.withLock { $0.verification = DataVerificationStatus(differences: [difference]) }
        try await withAPI(HTTPAPIConfiguration(loopbackRole: role), cluster: cluster) { client in
            let status = try await client.execute(uri: "/status", method: .get).text
            #expect(status.contains("shop.users") && status.contains("ann@") == (role == .read))
            let present = WebConsoleChartPoint(.init(), of: await cluster.cluster(), atRiskSeconds: nil, at: Date())
            let snapshot = WebConsoleSnapshot(
                cluster: await cluster.cluster(), status: await cluster.status(), rates: .init(), point: nil,
                present: present, jobs: [])
            #expect(snapshot.status.verification?.differences.map(\.keys) == [[]])
        }
    }
}
