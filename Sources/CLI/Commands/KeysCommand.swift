import ArgumentParser
import Backups
import Config
import Cryptography
import Foundation
import Platform
import ReplicatedLog

struct KeysCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "keys", abstract: "Show the encryption keys, and what still needs each of them.",
        discussion: """
            Reads this host's key files and log, and the backups. Each host has its own log, so run it on all hosts before you \
            remove a key. Exits with 1 if a key is missing.
            """)

    @OptionGroup var options: ConfigFileOption
    @Flag(help: "Print one JSON object per line.") var json = false

    /// The usage of one encryption key, or the data that is stored unencrypted.
    struct KeyUsageRow: Encodable {
        enum State: String, Encodable { case active, pending, needed, unused, missing, unencrypted }

        var id: String?
        var state: State
        var location: String?
        var encrypts: [String]
        var logSegments: Int
        var backups: [String]
        var backupObjects: Int

        var uses: [String] {
            var uses = encrypts.map { $0 == "log" ? "new log entries" : "new backups" }
            if logSegments > 0 { uses.append("log segments: \(logSegments)") }
            if let last = backups.last { uses.append("backups: \(backups.count), until \(last)") }
            if backupObjects > 0 { uses.append("other backup objects: \(backupObjects)") }
            return uses
        }
    }

    func run() async throws {
        let configuration: Configuration = try options.load()
        let rows = try await Self.rows(configuration)
        for weak in configuration.weakKeys {
            if rows.allSatisfy({ $0.logSegments + $0.backups.count + $0.backupObjects == 0 }), !configuration.hasLog {
                throw CLIError(weak.refusal)
            }
            printError("warning: \(weak.alarm)")
        }
        if json {
            for row in rows { try row.printAsJSON(keys: .convertToSnakeCase) }
        } else {
            var table = TextTable(["KEY", "STATE", "FILE", "NEEDED FOR"])
            for row in rows {
                let uses = row.uses.isEmpty ? "-" : row.uses.joined(separator: "; ")
                table.add([row.id ?? "-", row.state.rawValue, row.location ?? "-", uses])
            }
            print(rows.isEmpty ? "there are no keys and no data" : table.render())
        }
        if rows.contains(where: { $0.state == .missing }) { throw ExitCode.failure }
    }

    static func rows(_ configuration: Configuration) async throws -> [KeyUsageRow] {
        let ring = KeyRing(configuration)
        if let problem = ring.problems.values.first { throw problem }
        guard AgentLockProbe.holder(dataDirectory: configuration.node.dataDirectory) != .unreadable else {
            throw CLIError("this user may not read the log; run the command with sudo")
        }
        let catalog = configuration.makesBackups ? try configuration.openBackups(keys: ring) : nil
        let (log, backups) = (try ring.logUsage(.allSegments), try await catalog?.keyUsage() ?? [:])
        let (logKey, nextBackupKey) = (try ring.logKey()?.id, try ring.backupKeys().first?.id)
        let stored = (Array(log.keys) + backups.keys).sorted { $0?.rawValue ?? .max < $1?.rawValue ?? .max }

        var seen: Set<MasterKeyID?> = []
        return (ring.entries.filter { !$0.isLegacy }.map(\.key.id) + stored).compactMap { id in
            guard seen.insert(id).inserted else { return nil }
            let (entry, usage) = (ring.entries.first { $0.key.id == id }, backups[id])
            var row = KeyUsageRow(
                id: id?.description, state: .unused, location: entry?.location,
                encrypts: (id == logKey ? ["log"] : [])
                    + (catalog?.clusterID != nil && id == catalog?.currentKey ? ["backups"] : []),
                logSegments: log[id] ?? 0, backups: usage?.copies ?? [], backupObjects: usage?.otherObjects ?? 0)
            if entry == nil {
                row.state = id == nil ? .unencrypted : .missing
            } else if !row.encrypts.isEmpty {
                row.state = .active
            } else if id == nextBackupKey {
                row.state = .pending
            } else if !row.uses.isEmpty || entry?.source == .server {
                // MariaDB's tables may need any key of its file.
                row.state = .needed
            }
            return row
        }
    }
}
