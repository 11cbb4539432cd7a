import Foundation
import HTTPTypes
import NIOCore
import Synchronization
import Testing

@testable import API

@Suite("Access") struct AccessTests {
    static let secret = "0123456789abcdef0123"

    @Test("Who may do what", arguments: [false, true], [false, true])
    func policy(hasToken: Bool, loopbackExempt: Bool) throws {
        let policy = APIAccessPolicy(
            token: hasToken ? StaticAPIToken(Self.secret) : nil, loopbackRole: loopbackExempt ? .admin : nil,
            clusterSecret: StaticAPIToken("the cluster's own"))
        func may(_ permission: APIAccessPolicy.Permission, _ peer: APIRequestOrigin, _ headers: HTTPFields = [:])
            -> Bool
        {
            policy.refusal(permission, peer: peer, headers: headers) == nil
        }
        #expect(may(.read, .loopback) == loopbackExempt)
        #expect(may(.write, .loopback) == loopbackExempt)
        #expect(!may(.write, .loopback, [.origin: "http://evil.example"]))
        #expect(may(.read, .loopback, [.origin: "http://localhost:3000"]) == loopbackExempt)
        for permission in APIAccessPolicy.Permission.allCases {
            #expect(!may(permission, .remote))
            #expect(!may(permission, .remote, [HTTPField.Name("X-Forwarded-For")!: "127.0.0.1"]))
            #expect(may(permission, .remote, [.authorization: "Bearer \(Self.secret)"]) == hasToken)
            #expect(may(permission, .remote, [.authorization: "bearer \(Self.secret)"]) == hasToken)
            #expect(
                !may(permission, .loopback, [.authorization: "Bearer \(Self.secret)x"]), "a wrong token is not forgiven"
            )
            #expect(!may(permission, .remote, [.authorization: "Basic \(Self.secret)"]))
            #expect(!may(permission, .remote, [.authorization: Self.secret]))
            #expect(may(permission, .remote, [.forwardSecret: "the cluster's own"]))
            #expect(!may(permission, .loopback, [.forwardSecret: "another cluster's"]))
            #expect(!may(permission, .loopback, [.forwardSecret: ""]))
        }
    }

    @Test("This machine's users may do what api.loopback_role says", arguments: APIRole.allCases)
    func loopbackRole(_ role: APIRole) {
        let policy = APIAccessPolicy(loopbackRole: role)
        for permission in APIAccessPolicy.Permission.allCases {
            #expect((policy.refusal(permission, peer: .loopback, headers: [:]) == nil) == (role >= permission.role))
            for name in ["X-Forwarded-For", "Forwarded", "Via", "X-Real-IP"] {
                let headers: HTTPFields = [HTTPField.Name(name)!: "203.0.113.9"]
                #expect(
                    policy.refusal(permission, peer: .loopback, headers: headers)?.status == 401,
                    "a web server asks for others")
            }
        }
    }

    @Test(
        "Tokens compare whole, prefixes and extensions do not match",
        arguments: [
            ("0123456789abcdef0123", true), ("0123456789abcdef012", false), ("0123456789abcdef01230", false),
            ("0123456789abcdef01230123456789abcdef0123", false), ("", false), ("0123456789abcdef0124", false),
            ("X123456789abcdef0123", false),
        ])
    func tokens(_ candidate: String, _ matches: Bool) {
        #expect(StaticAPIToken(Self.secret).matches(candidate) == matches)
        #expect(!"\(StaticAPIToken(Self.secret))".contains(Self.secret))
    }

    @Test(
        "Loopback addresses",
        arguments: [
            ("127.0.0.1", true), ("127.8.9.10", true), ("::1", true), ("::ffff:127.0.0.1", true), ("10.0.0.1", false),
            ("128.0.0.1", false), ("::ffff:10.0.0.1", false), ("fe80::1", false), ("127.0.0.1.evil", false),
            ("", false),
        ])
    func loopback(_ address: String, _ isLoopback: Bool) { #expect(APIRequestOrigin.isLoopback(address) == isLoopback) }

    @Test(
        "A web page whose name leads here gets no answer",
        arguments: [
            (nil, true), ("127.0.0.1:8080", true), ("[::1]:8080", true), ("localhost:8080", true), ("db1", true),
            ("db1.example.com:8080", true), ("DB1.example.com", true), ("evil.example.com:8080", false),
            ("127.0.0.1.evil.example:8080", false), ("db1.evil.example", false),
        ] as [(String?, Bool)])
    func names(_ authority: String?, _ isOwn: Bool) {
        #expect(APIAccessPolicy.isLocalHostName(authority, machine: "db1.example.com") == isOwn)
        let policy = APIAccessPolicy(loopbackRole: .admin)
        guard !isOwn else { return }
        #expect(policy.refusal(.read, peer: .loopback, authority: authority, headers: [:])?.status == 401)
    }

    @Test("A peer without an address is not trusted")
    func unknownPeer() throws {
        #expect(APIRequestOrigin(nil) == .remote)
        #expect(APIRequestOrigin(try SocketAddress(ipAddress: "127.0.0.1", port: 1)) == .loopback)
        #expect(APIRequestOrigin(try SocketAddress(ipAddress: "192.0.2.1", port: 1)) == .remote)
        #expect(APIRequestOrigin(try SocketAddress(unixDomainSocketPath: "/tmp/s")) == .remote)
    }

    @Test("Over the wire: without the exemption a change needs the token, and says so")
    func wire() async throws {
        let configuration = HTTPAPIConfiguration(token: StaticAPIToken(Self.secret), loopbackRole: nil)
        try await withAPI(configuration) { client in
            #expect(try await client.execute(uri: "/health", method: .get).status == .ok)
            for path in ["/status", "/cluster", "/events", "/metrics"] {
                #expect(try await client.execute(uri: path, method: .get).status == .unauthorized)
            }
            for path in ["/write/insert", "/write/ddl", "/cluster/members", "/cluster/switchover"] {
                let answer = try await client.post(path, "{}")
                #expect(answer.status == .unauthorized)
                #expect(answer.headers[.wwwAuthenticate]?.hasPrefix("Bearer") == true)
                #expect(try answer.problem.kind == .unauthorized)
            }
            let removal = try await client.execute(uri: "/cluster/members/node-2", method: .delete)
            #expect(removal.status == .unauthorized)
            let allowed = try await client.post(
                "/cluster/switchover", "{}", headers: [.authorization: "Bearer \(Self.secret)"])
            #expect(allowed.status == .ok)
        }
    }

    @Test("The monitor secret reads the status and nothing else")
    func monitorSecret() async throws {
        var configuration = HTTPAPIConfiguration(loopbackRole: nil)
        configuration.monitorToken = StaticAPIToken(Self.secret)
        try await withAPI(configuration) { client in
            let headers: HTTPFields = [.authorization: "Bearer \(Self.secret)"]
            let metrics = try await client.execute(uri: "/metrics", method: .get, headers: headers)
            #expect(metrics.status == .ok)
            for path in ["/query", "/write/insert", "/cluster/switchover"] {
                #expect(try await client.post(path, "{}", headers: headers).status == .forbidden)
            }
        }
    }

    @Test("The history says who changed the cluster, and who was refused")
    func history() async throws {
        let lines = Mutex<[String]>([])
        var configuration = HTTPAPIConfiguration(token: StaticAPIToken(Self.secret))
        configuration.journal = { line in lines.withLock { $0.append(line) } }
        try await withAPI(configuration) { client in
            _ = try await client.execute(uri: "/status", method: .get)
            _ = try await client.post("/cluster/switchover", "{}")
            _ = try await client.post("/cluster/switchover", "{}", headers: [.authorization: "Bearer \(Self.secret)"])
            _ = try await client.post("/cluster/switchover", "{}", headers: [.authorization: "Bearer wrong"])
        }
        let user = try #require(getpwuid(geteuid()).map { String(cString: $0.pointee.pw_name) })
        let by = "POST /cluster/switchover by user \(user) of this machine"
        let found = lines.withLock { $0 }
        try #require(found.count == 3)
        #expect(found[0].hasPrefix("\(by) from ") && found[0].hasSuffix(": 200"))
        #expect(found[1].hasPrefix("\(by) with api.token_file from "))
        #expect(found[2].contains("refused POST /cluster/switchover") && found[2].contains("401"))
    }

    @Test("The history tells a dry run from the real thing")
    func dryRun() async throws {
        let lines = Mutex<[String]>([])
        var configuration = HTTPAPIConfiguration()
        configuration.journal = { line in lines.withLock { $0.append(line) } }
        try await withAPI(configuration) { client in
            for body in [#"{"dry_run": true}"#, #"{"dry_run": false}"#, "{}"] {
                let answer = try await client.post("/cluster/switchover", body)
                #expect(answer.status == .ok)
            }
        }
        let actions: [String] = lines.withLock { $0 }.map { String($0.prefix { $0 != "/" }) }
        #expect(actions == ["dry run of POST ", "POST ", "POST "])
    }

    @Test(
        "Each role may do what it includes; an expired, revoked or unknown token nothing", arguments: APIRole.allCases)
    func roles(_ role: APIRole) async throws {
        var book = APITokenRegistry()
        let now = Date()
        let good = try book.create(name: "good", role: role, expires: nil, now: now).token
        let old = try book.create(name: "old", role: role, expires: now.addingTimeInterval(-1), now: now).token
        let gone = try book.create(name: "gone", role: role, expires: nil, now: now).token
        _ = try book.revoke("gone", now: now)
        let policy = APIAccessPolicy(
            token: StaticAPIToken(Self.secret), tokens: LockedAPITokenRegistry(book), loopbackRole: .admin,
            clusterSecret: nil)
        for permission in APIAccessPolicy.Permission.allCases {
            for peer in [APIRequestOrigin.loopback, .remote] {
                func status(_ token: String) -> Int? {
                    policy.refusal(permission, peer: peer, headers: [.authorization: "Bearer \(token)"])?.status
                }
                #expect(
                    status(good.text) == (role >= permission.role ? nil : 403),
                    "loopback gives a token no more than its role")
                #expect(status(Self.secret) == nil, "api.token_file goes on")
                for bad in [old.text, gone.text, IssuedAPIToken().text, String(good.text.dropLast()) + "!"] {
                    #expect(status(bad) == 401)
                }
            }
        }
    }

    @Test("Over the wire: 401 and 403 say what is wrong, and a token made while the API runs counts")
    func rolesOverTheWire() async throws {
        var configuration = HTTPAPIConfiguration(loopbackRole: nil)
        let directory = LockedAPITokenRegistry()
        configuration.tokens = directory
        try await withAPI(configuration) { client in
            var book = APITokenRegistry()
            let reader = try book.create(name: "reader", role: .read, expires: nil, now: Date()).token.text
            func change(_ token: String) async throws -> APIAnswer {
                try await client.post("/cluster/switchover", "{}", headers: [.authorization: "Bearer \(token)"])
            }
            #expect(try await change(reader).status == .unauthorized)
            let admin = try book.create(name: "admin", role: .admin, expires: nil, now: Date()).token.text
            directory.use(book)
            let refused = try await change(reader)
            #expect(refused.status == .forbidden)
            #expect(
                try refused.problem.detail
                    == "The token 'reader' has the role read; this needs admin. Make such a token with `wolfscale token create --role admin`."
            )
            #expect(try await change(admin).status == .ok)
            let status = try await client.execute(
                uri: "/status", method: .get, headers: [.authorization: "Bearer \(reader)"])
            #expect(status.status == .ok)
            let progress = try await client.execute(
                uri: "/cluster/import", method: .get, headers: [.authorization: "Bearer \(reader)"])
            #expect(progress.status == .conflict, "allowed; there is no database in this test")
            _ = try book.revoke("admin", now: Date())
            directory.use(book)
            let gone = try await change(admin)
            #expect(gone.status == .unauthorized)
            #expect(try gone.problem.detail.contains("revoked"))
            #expect(!gone.text.contains(admin))
        }
    }
}
