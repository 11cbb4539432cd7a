import APIModel
import ClusterCore
import Foundation
import HTTPTypes
import NIOCore
import NIOHTTP1
import Testing

@testable import API

@Suite("The web console") struct ConsoleTests {
    @Test("The page and its files come from this node only, and are small")
    func page() async throws {
        try await withAPI { client in
            let page = try await client.execute(uri: "/", method: .get)
            #expect(page.status == .ok && page.headers[.contentType] == "text/html; charset=utf-8")
            #expect(!page.text.contains("<script>") && !page.text.contains("<style"), "the policy forbids them")
            var bytes = 0
            for (name, file) in WebConsoleRoutes.files {
                let answer = try await client.execute(uri: "/console/\(name)", method: .get)
                #expect(answer.status == .ok && answer.headers[.contentType] == file.type)
                let policy = try #require(answer.headers[.contentSecurityPolicy])
                #expect(policy.contains("default-src 'none'; script-src 'self';") && !policy.contains("unsafe"))
                let text = answer.text.replacing("http://www.w3.org/2000/svg", with: "")
                #expect(!text.contains("http://") && !text.contains("https://"), "\(name) refers to another place")
                bytes += answer.body.readableBytes
            }
            #expect(bytes > 10_000 && bytes < 200_000)
            let missing = try await client.execute(uri: "/console/other.js", method: .get)
            #expect(missing.status == .notFound)
        }
    }

    @Test("What the page loads is there")
    func references() throws {
        let files = WebConsoleRoutes.files
        for (name, file) in files {
            let text = String(buffer: file.content)
            for match in text.matches(of: /(?:"console\/|from '\.\/)([a-z.]+)["']/) {
                #expect(files[String(match.1)] != nil, "\(name) loads \(match.1)")
            }
        }
    }

    private struct Snapshot: Decodable {
        var summary: String
        var cluster: ClusterStatus
    }

    @Test("The data begin with the charts and a snapshot; an open page does not hold up the end of the service")
    func events() async throws {
        let (ports, started) = AsyncStream.makeStream(of: Int.self)
        let (texts, received) = AsyncStream.makeStream(of: String.self)
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask {
                defer { received.finish() }
                for await port in ports {
                    try await APIClient.stream(port: port, uri: "/console/events", method: .get) { answer, body in
                        #expect(answer.headers[.contentType] == "text/event-stream")
                        while let part = try await body.next() { received.yield(String(buffer: part)) }
                    }
                }
            }
            group.addTask {
                defer { started.finish() }
                try await withService(HTTPAPIConfiguration(port: 0), FakeCluster()) { port in
                    started.yield(port)
                    started.finish()
                    let events = try await Self.firstEvents(texts)
                    #expect(events.count == 2 && events[0].hasPrefix("event: history\ndata: [{"))
                    let json = try #require(events.last?.components(separatedBy: "event: snapshot\ndata: ").last)
                    let snapshot = try JSONDecoder().decode(Snapshot.self, from: Data(json.utf8))
                    let cluster = await FakeCluster().cluster()
                    #expect(snapshot.summary == cluster.summary)
                    #expect(snapshot.cluster.members.map(\.id) == cluster.members.map(\.id))
                }
            }
            try await group.waitForAll()
        }
    }

    private static func firstEvents(_ texts: AsyncStream<String>) async throws -> [String] {
        var whole = ""
        for await text in texts {
            whole += text
            let events = whole.components(separatedBy: "\n\n")
            if events.count > 2 { return Array(events[..<2]) }
        }
        return []
    }

    @Test("The data need a token where the status needs one")
    func access() async throws {
        let configuration = HTTPAPIConfiguration(token: StaticAPIToken(AccessTests.secret))
        try await withAPI(configuration) { client in
            let wrong = try await client.execute(
                uri: "/console/events", method: .get, headers: [.authorization: "Bearer wrong"])
            #expect(wrong.status == .unauthorized)
        }
    }

    @Test("Rates come from counters, and an agent that starts anew does not count backwards")
    func rates() {
        let start = ContinuousClock.now
        func counters(_ second: Int, commits: UInt64, bytes: UInt64) -> ClusterTrafficSample {
            let link = MemberTrafficCounters.Link(to: "db2", isUp: true, roundTripMS: 0.4321, bytesSent: bytes)
            let traffic = MemberTrafficCounters(
                commits: commits, commitSeconds: Double(commits) / 500, lagSeconds: 0, links: [link])
            return ClusterTrafficSample(at: start.advanced(by: .seconds(second)), members: ["db1": traffic])
        }
        let earlier = counters(0, commits: 100, bytes: 10_000)
        let rates = counters(10, commits: 1_100, bytes: 50_000).rates(since: earlier)
        #expect(rates.commitsPerSecond == 100)
        #expect(rates.commitMS == 2)
        #expect(rates.flows.first?.bytesPerSecond == 4_000)
        let anew = counters(10, commits: 5, bytes: 100).rates(since: earlier)
        #expect(anew.commitsPerSecond == 0 && anew.commitMS == nil)
        #expect(anew.flows.first?.bytesPerSecond == 0)
    }
}
