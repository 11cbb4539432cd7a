import APIModel
import ClusterCore
import HTTPTypes
import Synchronization
import Testing

@testable import API

@Suite("Administration routes") struct AdministrationRouteTests {
    @Test("Members are added and removed, the leadership is handed over")
    func changes() async throws {
        let administration = FakeAdministration()
        try await withAPI(administration: administration) { client in
            let added = try await client.post(
                "/cluster/members", #"{"id": "node-2", "address": "10.0.0.2:7654", "role": "witness", "number": 9}"#)
            #expect(added.status == .ok)
            #expect(try added.decoded(MembershipChangeResult.self).lsn == LSN(77))
            let removed = try await client.execute(uri: "/cluster/members/node-2", method: .delete)
            #expect(removed.status == .ok)
            let named = try await client.post("/cluster/switchover", #"{"to": "node-3"}"#)
            #expect(named.text == #"{"leader_id":"node-3","pause_ms":120,"term":4}"#)
            let any = try await client.execute(uri: "/cluster/switchover", method: .post)
            #expect(any.status == .ok, "a body is not needed")
        }
        administration.state.withLock { state in
            #expect(state.additions.map(\.role) == [.witness] && state.additions.map(\.number) == [NodeNumber(9)])
            #expect(state.removals == ["node-2"])
            #expect(state.switchovers == [SwitchoverRequest(to: "node-3"), SwitchoverRequest()])
        }
    }

    @Test("The database is restarted for whoever may administer")
    func restart() async throws {
        let administration = FakeAdministration()
        try await withAPI(administration: administration) { client in
            let answer = try await client.execute(uri: "/cluster/restart-database", method: .post)
            #expect(answer.status == .ok)
            let member = try answer.decoded(MemberStatus.self)
            #expect(member.state == .syncing && member.software?.installed == "11.8.2")
        }
        #expect(administration.state.withLock { $0.restarts } == 1)
    }

    @Test(
        "A bad body names its field",
        arguments: [
            (#"{"address": "a:1"}"#, "'id'"), (#"{"id": "n", "address": 7}"#, "'address'"),
            (#"{"id": "n", "address": "a:1", "role": "king"}"#, "'role'"),
            (#"{"id": "n", "address": "a:1", "number": 1024}"#, "'number'"), (#"{"id": "", "address": ""}"#, "'id'"),
            ("[", "body"),
        ])
    func badBodies(_ body: String, _ named: String) async throws {
        try await withAPI { client in
            let answer = try await client.post("/cluster/members", body)
            #expect(answer.status == .badRequest)
            #expect(try answer.problem.detail.contains(named))
        }
    }

    @Test(arguments: [
        ("/cluster/pause", #"{"seconds": -1}"#, 400), ("/cluster/pause", #"{"seconds": 0}"#, 409),
        ("/cluster/members/a/rebuild", #"{"rate_mb": 0}"#, 400), ("/cluster/members/a/rebuild", "{}", 409),
    ])
    func onlyValidCommandsReachTheNode(_ path: String, _ body: String, _ status: Int) async throws {
        try await withAPI(administration: FakeAdministration(failure: .refused(reason: "r"))) { client in
            let answer = try await client.post(path, body)
            #expect(answer.status.code == status)
        }
    }

    @Test(
        "Refusals keep their kind",
        arguments: [
            (AdministrationError.notLeader(nil), 503, HTTPProblem.Kind.unavailable),
            (.invalid(reason: "r"), 400, .badRequest), (.notFound(reason: "r"), 404, .notFound),
            (.refused(reason: "r"), 409, .refused),
            (.unavailable(reason: "r", retryAfterSeconds: 5), 503, .unavailable),
            (.timedOut(reason: "r"), 504, .unknownOutcome),
        ])
    func refusals(_ error: AdministrationError, _ status: Int, _ kind: HTTPProblem.Kind) async throws {
        try await withAPI(administration: FakeAdministration(failure: error)) { client in
            let answer = try await client.post("/cluster/switchover", "{}")
            #expect(answer.status.code == status)
            #expect(try answer.problem.kind == kind)
            if case .unavailable = error { #expect(answer.headers[.retryAfter] == "5") }
        }
    }
}
