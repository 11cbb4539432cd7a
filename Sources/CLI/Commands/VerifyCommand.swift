import APIModel
import ArgumentParser
import Foundation
import Glibc
import Platform

struct VerifyCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "verify",
        abstract: "Check that all members hold the same rows, accounts and definitions, while clients write.",
        discussion: "Exits with 1 when members differ, or the comparison failed. Ctrl-C stops the comparison.")

    @OptionGroup var options: ConfigFileOption
    @Option(help: ArgumentHelp("Only this table.", valueName: "schema.table")) var table: String?
    @Flag(
        help: """
            Give members that differ the leader's accounts and routines, and rebuild them for all else. \
            On a Galera bridge, give the standby site the primary site's rows.
            """)
    var repair = false
    @Flag(help: "On a Galera bridge, compare the rows of every node, not only of those in use.") var allNodes = false
    @Flag(help: "Print the API's JSON response.") var json = false

    func run() async throws {
        let api = try LocalAgentClient(options.load())
        let request = DataVerificationRequest(table: table, repair: repair, allNodes: allNodes)
        let before: DataVerificationStatus = try await api.call(.post, "/cluster/verify", body: request)
        let interruptions = AsyncStream<Void>.makeStream()
        SignalTrap.install([SIGINT, SIGTERM, SIGHUP]) { interruptions.continuation.yield() }
        let status = try await withThrowingTaskGroup(of: DataVerificationStatus?.self) { group in
            group.addTask { try await follow(api, from: before) }
            group.addTask {
                for await _ in interruptions.stream { break }
                return nil
            }
            defer { group.cancelAll() }
            return try await group.next() ?? nil
        }
        if let status {
            for member in try await api.cluster().members where member.isDelayed && !json {
                print("not compared: \(member.id.escapingControlCharacters()), because it is delayed")
            }
            return try finish(status, ofBridge: await api.status().bridge != nil)
        }
        do { try await api.send(.delete, "/cluster/verify") } catch {
            throw CLIError(
                "the comparison continues, because the leader does not stop it: \(error)".addingRemedy(
                    "`wolfscale status` shows when it has ended"))
        }
        throw CLIError("the comparison was stopped before it was complete; run `wolfscale verify` to begin again")
    }

    private func follow(_ api: LocalAgentClient, from started: DataVerificationStatus) async throws
        -> DataVerificationStatus
    {
        var run: VerificationRun = VerificationRun(started: started)
        return try await JobFollower(isQuiet: json, skipsStaleReport: true).follow {
            try await api.status()
        } assess: {
            try run.progress(in: $0.verification)
        }
    }

    func finish(_ status: DataVerificationStatus, ofBridge: Bool = false) throws {
        if json {
            try status.printAsJSON()
            if status.failure != nil { throw ExitCode.failure }
        } else {
            for line in status.findings { print(line.escapingControlCharacters()) }
            if let failure = status.failure {
                throw CLIError(
                    failure.addingRemedy(
                        "Run `wolfscale verify` again when `wolfscale status` shows all members as healthy"))
            }
            if !status.differs {
                let isWhole = status.skipped.isEmpty
                return print(
                    isWhole
                        ? "all members hold the same rows (\(status.tables) tables)\(others(status))"
                        : "no differences in what was compared (\(status.tables) tables)")
            }
            if status.definitions?.isEmpty == false || status.differences.contains(where: { $0.endpoint == nil }) {
                print(Self.advice(isRepairing: repair, ofBridge: ofBridge))
            }
            if status.differences.contains(where: { $0.endpoint != nil }) { print(Self.nodeAdvice) }
        }
        if status.differs { throw ExitCode.failure }
    }

    private static let nodeAdvice: String = """
        a node differs from its own cluster. At a standby site, `wolfscale repair` corrects it. At the primary \
        site, save what only that node has, and give it an SST: stop it, remove its grastate.dat, and start it
        """

    static func advice(isRepairing: Bool, ofBridge: Bool) -> String {
        if ofBridge {
            let rows =
                isRepairing
                ? ""
                : "check which site is right, because `wolfscale repair` gives the standby site the primary site's rows; "
            return rows + "to correct an account or a definition, connect to each node of the standby site as an "
                + "administrator, and begin with `SET SESSION wsrep_on = OFF, sql_log_bin = 0`. "
                + "`wolfscale bridge reload` there replaces all its data, and saves none of its rows"
        }
        return isRepairing
            ? "the members that differ are being repaired; run `wolfscale verify` again in a while"
            : "`wolfscale verify --repair` gives the members what the leader has"
    }

    /// Names what was compared besides rows. A leader of an earlier release compares only rows.
    private func others(_ status: DataVerificationStatus) -> String {
        guard status.definitions != nil else { return "" }
        return table == nil ? ", accounts and definitions" : " and definitions"
    }
}
