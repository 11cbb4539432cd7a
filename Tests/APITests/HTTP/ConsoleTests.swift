import APIModel
import ClusterCore
import Foundation
import HTTPTypes
import NIOCore
import NIOHTTP1
import Synchronization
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

    @Test("The charts of the last hour survive a restart")
    func restart() async throws {
        let now = Int(Date().timeIntervalSince1970)
        let old: String = """
            [{"time": \(now - 4_000), "bytes_per_s": 1}, {"time": \(now - 600), "bytes_per_s": 2, "at_risk_s": 90}]
            """
        let saved = Mutex<[UInt8]>([])
        var configuration = HTTPAPIConfiguration(port: 0)
        configuration.charts = WebConsoleChartStore(saved: Array(old.utf8)) { bytes in saved.withLock { $0 = bytes } }
        try await withService(configuration, FakeCluster()) { port in
            // A page makes the feed add a point.
            try await APIClient.stream(port: port, uri: "/console/events", method: .get) { _, body in
                _ = try await body.next()
            }
        }
        let points = try JSONDecoder().decode([WebConsoleChartPoint].self, from: Data(saved.withLock { $0 }))
        try #require(points.count >= 2)
        #expect(points[0].atRiskSeconds == 90 && points[1].time >= now)
    }

    @Test("A site that does not answer leaves a gap in the charts, and its writes are at risk")
    func offlineSite() {
        func point(offline: String?, atRiskSeconds: Double?) -> WebConsoleChartPoint {
            let sites: [Member] = [
                Member(id: "a", number: NodeNumber(1), role: .voter, address: "a:1"),
                Member(id: "b", number: NodeNumber(2), role: .learner, address: "b:1"),
            ]
            let members: [MemberStatus] = sites.map {
                MemberStatus($0, state: $0.id == offline ? .offline : .active, lastContactMS: 30_400)
            }
            let bridge = ClusterStatus(leaderID: nil, term: Term(1), members: members, bridge: true)
            return WebConsoleChartPoint(WebConsoleTrafficRates(), of: bridge, atRiskSeconds: atRiskSeconds, at: Date())
        }
        let healthy: WebConsoleChartPoint = point(offline: nil, atRiskSeconds: 0.2)
        #expect(healthy.lagSeconds == 0 && healthy.atRiskSeconds == 0)
        let standbyDown: WebConsoleChartPoint = point(offline: "b", atRiskSeconds: 25.7)
        #expect(standbyDown.lagSeconds == nil && standbyDown.atRiskSeconds == 25)
        #expect(standbyDown.commitsPerSecond == 0)
        let primaryDown: WebConsoleChartPoint = point(offline: "a", atRiskSeconds: 0)
        #expect(primaryDown.commitsPerSecond == nil && primaryDown.atRiskSeconds == 30)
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
