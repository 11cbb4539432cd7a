import Foundation
import Glibc
import MariaDBClient

/// Freezes the agents during the operations that read the primary site, whose application must not notice. (I28)
public final class FreezeLab {
    public let bridge: BridgeLab
    /// The longest that any write has waited.
    public private(set) var longestWaitSeconds: Double = 0

    /// A short step can pass between two polls.
    private static let attemptsMax: Int = 8
    private static let commandTimeMax: Duration = .seconds(300)

    /// Only the primary site makes backups, because those at a standby site cannot reach production.
    public init(primaryNodes: Int, ordinary: Set<String> = []) throws {
        let settings: [String: [String]] = ["database": ["verify_hours = 0"], "wal": StandbyOutage.logSettings]
        bridge = try BridgeLab(
            name: "freezes", nodes: 1, settings: settings, timeouts: GaleraCluster.patient, ordinary: ordinary)
        while !bridge.a.isOrdinaryServer, bridge.a.nodes.count < primaryNodes { _ = try bridge.a.addNode() }
        let text: String = try String(contentsOfFile: bridge.agentA.configuration, encoding: .utf8)
        try (text + "\n[backup]\ndestination = \"\(bridge.folder)/backups\"\nkeep = 2\nmethod = \"auto\"\n")
            .write(toFile: bridge.agentA.configuration, atomically: true, encoding: .utf8)
        try FileManager.default.createDirectory(atPath: bridge.folder + "/backups", withIntermediateDirectories: true)
    }

    /// - Parameters:
    ///   - operations: Must succeed after the last freeze.
    ///   - report: Called with a line for each fault.
    public func run(
        _ freezes: [PlannedFreeze], then operations: [PlannedFreeze.Operation], report: (String) -> Void
    ) throws {
        let needsStandby: Bool =
            (freezes.map(\.operation) + operations).contains {
                [.copy, .resync, .comparison].contains($0)
            } || freezes.contains { $0.victim == .receiver }
        if needsStandby { try bridge.startClusters() } else { try bridge.a.start() }
        let application: TimedApplication = try TimedApplication(bridge.a)
        try allowPhysicalBackups(false)
        try bridge.agentA.start(.bootstrap)
        try bridge.waitUntil(bridge.agentA, is: "primary")
        if needsStandby { try bridge.agentB.start(.join(bridge.joinAddress)) }
        try Lab.eventually("the first backup is stored", every: .milliseconds(300)) {
            try !bridge.agentA.listBackups().isEmpty
        }
        application.start()
        defer { application.stop() }
        for (index, freeze) in freezes.enumerated() {
            let begun: Double = Workload.now
            do {
                let status: Int32 = try inject(freeze, application)
                // The rows that were deleted for a resynchronisation must not stay missing.
                if freeze.operation == .resync, status != 0 { try complete(.resync) }
                let seconds: Double = try application.takeLongestWait()
                longestWaitSeconds = max(longestWaitSeconds, seconds)
                report(
                    "\(index + 1)/\(freezes.count) \(freeze): longest wait \(String(format: "%.1f", seconds)) s, "
                        + "exit \(status) after \(Int(Workload.now - begun)) s")
            } catch { throw LabError("\(freeze): \(error)") }
            guard needsStandby, let outage = freeze.outageAfterwards else { continue }
            do {
                try awaitIdle()
                try outage.cause(in: bridge, application)
                try awaitIdle()
                let seconds: Double = try application.takeLongestWait()
                longestWaitSeconds = max(longestWaitSeconds, seconds)
                report("\(outage) at the standby site: longest wait \(String(format: "%.1f", seconds)) s")
            } catch { throw LabError("\(outage): \(error)") }
        }
        for operation in operations { try complete(operation) }
        try awaitIdle()
        longestWaitSeconds = max(longestWaitSeconds, try application.takeLongestWait())
    }

    private func complete(_ operation: PlannedFreeze.Operation) throws {
        try awaitIdle()
        guard try finish(start(operation)) == 0 else { throw LabError("\(operation) has failed: \(output)") }
    }

    /// - Returns: The exit status of the operation's command. A freeze, or the DDL during it, may fail that.
    private func inject(_ freeze: PlannedFreeze, _ application: TimedApplication) throws -> Int32 {
        for _ in 0..<Self.attemptsMax {
            try awaitIdle()
            var observer: OperationObserver = try OperationObserver(bridge.a)
            let command: Child = try start(freeze.operation)
            defer { command.end() }
            let isReached: Bool = try Lab.eventually(
                "the step or the end", within: Self.commandTimeMax, every: .milliseconds(2)
            ) { () throws -> Bool? in try observer.hasReached(freeze.step) ? true : command.isRunning ? nil : false }
            guard isReached else { continue }
            // The command needs a moment to reach its agent.
            if freeze.step == .begun { usleep(UInt32.random(in: 50_000..<400_000)) }
            func send(_ signal: Int32) {
                switch freeze.victim {
                case .primaryAgent: bridge.agentA.signalAgent(signal)
                case .receiver where freeze.operation == .seed: command.signal(signal)
                case .receiver: bridge.agentB.signalAgent(signal)
                }
            }
            send(SIGSTOP)
            Thread.sleep(forTimeInterval: freeze.length / .seconds(1))
            application.runDDL()
            send(SIGCONT)
            return try finish(command)
        }
        throw LabError("the step was not seen in \(Self.attemptsMax) attempts; the last one printed: \(output)")
    }

    private var outputFile: String { bridge.folder + "/command.log" }
    private var output: String { (try? String(contentsOfFile: outputFile, encoding: .utf8)) ?? "" }

    private func start(_ operation: PlannedFreeze.Operation) throws -> Child {
        let (primary, standby): ([String], [String]) = (
            ["--config", bridge.agentA.configuration], ["--config", bridge.agentB.configuration]
        )
        let words: [String]
        try allowPhysicalBackups(operation.isPhysical)
        switch operation {
        case .logicalBackup, .physicalBackup: words = ["backup", "now"] + primary
        case .seed:
            let folder: String = bridge.folder + "/seeded"
            try Lab.run("rm", ["-rf", folder])
            try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
            words = ["bridge", "seed", bridge.joinAddress, "--datadir", folder]
        case .copy: words = ["bridge", "reload", "--yes"] + standby
        case .resync:
            // The primary site then has rows to send. The application changes none of these.
            // DDL that the site is still applying aborts the statement.
            try Lab.eventually("the standby site lacks rows") { () throws -> Bool in
                try bridge.b.nodes[0].execute(
                    "SET SESSION wsrep_on = OFF, sql_log_bin = 0",
                    "DELETE FROM shop.\(TimedApplication.innoDBTable) WHERE id > 100")
                return true
            }
            words = ["bridge", "resync", "--yes"] + standby
        case .comparison: words = ["verify"] + primary
        }
        try Lab.run("rm", ["-f", outputFile])
        return try Child([Lab.agent] + words, output: .file(outputFile))
    }

    private func finish(_ command: Child) throws -> Int32 {
        defer { command.end() }
        guard command.ends(within: Self.commandTimeMax) else { throw LabError("the command has not ended: \(output)") }
        return command.wait()
    }

    /// With `backup.method = "auto"`, the nodes' method for state transfers decides the kind of a backup.
    private func allowPhysicalBackups(_ isAllowed: Bool) throws {
        for node in bridge.a.nodes where !node.isOrdinary {
            try node.execute("SET GLOBAL wsrep_sst_method = '\(isAllowed ? "mariabackup" : "rsync")'")
        }
    }

    /// Waits until nothing of an operation is left at the primary site, and the standby site follows it.
    private func awaitIdle() throws {
        if bridge.agentB.agentIsRunning {
            try bridge.waitUntil(bridge.agentB, is: "replica", within: Self.commandTimeMax)
        }
        try Lab.eventually(
            "the primary site's nodes hold nothing", within: Self.commandTimeMax, every: .milliseconds(200)
        ) {
            try bridge.a.nodes.allSatisfy { node in
                guard node.isOrdinary || node.isSynced else { throw LabError("\(node.name) is not Synced") }
                return try node.execute(
                    """
                    SELECT @@wsrep_sst_method NOT LIKE '%wolfscale' AND NOT EXISTS (SELECT 1 \
                    FROM information_schema.PROCESSLIST WHERE INFO = 'DO SLEEP(0.25)')
                    """
                ).scalar == "1"
            }
        }
    }
}
