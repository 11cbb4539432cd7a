import Foundation
import LabSupport
import Synchronization
import Testing

/// Everything here runs clusters of real servers, so one at a time.
@Suite(.serialized)
struct LabTests {
    /// Runs `body` on a cluster and removes it whatever happens. A failure prints the logs and the status of its nodes.
    static func withCluster(
        _ name: String, nodes: Int = 3, settings: [String: [String]] = LabCluster.patientElections, tls: Bool = false,
        _ body: (LabCluster) throws -> Void
    ) throws {
        let cluster = try LabCluster(name: name, settings: settings, tls: tls)
        cluster.commandTimeMax = .seconds(300)
        defer { cluster.remove() }
        try run(onFailure: cluster.printLogs) {
            if nodes > 0 { try cluster.start(nodes) }
            try body(cluster)
        }
    }

    /// Runs `body`, and then `onFailure` if it threw or one of its expectations failed.
    static func run(onFailure: () -> Void, _ body: () throws -> Void) throws {
        let hasFailed = Mutex(false)
        defer { if hasFailed.withLock({ $0 }) { onFailure() } }
        // The matcher only watches. It accepts no issue, so each one fails the test as usual.
        try withKnownIssue(isIntermittent: true, body) {
            true
        } matching: { _ in
            hasFailed.withLock { $0 = true }
            return false
        }
    }

    /// Runs a command that must end with one clear message.
    static func requireRefusal(
        _ node: LabNode, _ arguments: [String] = ["start"], saying words: [String],
        within limit: Duration = .seconds(120),
        sourceLocation: SourceLocation = #_sourceLocation
    ) throws {
        let result = try Lab.run(
            "timeout", ["\(limit.components.seconds)", Lab.agent] + arguments + ["--config", node.configuration],
            expecting: nil)
        #expect(result.status != 0 && result.status != 124, "exit \(result.status)", sourceLocation: sourceLocation)
        for word in words {
            #expect(
                result.output.localizedCaseInsensitiveContains(word), "\(word) in: \(result.output.suffix(800))",
                sourceLocation: sourceLocation)
        }
    }
}
