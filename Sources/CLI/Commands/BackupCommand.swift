import APIModel
import ArgumentParser
import Backups
import Config
import Foundation
import Platform
import Restore

struct BackupCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "backup", abstract: "Make, list, check and delete backups.",
        discussion: "Set backup.destination on all members first. They then make backups automatically.",
        subcommands: [BackUpNow.self, List.self, TestRestore.self, Delete.self, ProvePosition.self])

    struct BackUpNow: AsyncParsableCommand {
        static let configuration = CommandConfiguration(commandName: "now", abstract: "Make a full backup now.")

        @OptionGroup var options: ConfigFileOption
        @Flag(help: "Print the backups' status as JSON when done, and nothing else.") var json = false

        func run() async throws {
            let api = try LocalAgentClient(options.load())
            var before: BackupStatus = try await api.call(.post, "/backup")
            let asked: String = before.member
            let askedAt = Date()
            if !json { print("\(before.member) makes the backup; it continues if you interrupt this command") }
            var status: BackupStatus = try await follow(api, after: before)
            if let copy = status.lastCopy, Self.predatesRequest(copy, before: before, askedAt: askedAt) {
                before = try await api.call(.post, "/backup")
                before.lastCopy = copy
                status = try await follow(api, after: before)
            }
            if json { return try status.printAsJSON() }
            if status.member != asked { print("\(status.member) has made it instead, because \(asked) could not") }
            for note in status.notes ?? [] { print("about this backup: \(note)") }
            if let obstacle = status.restoreObstacle {
                print("warning: \(status.member) cannot restore it: \(obstacle)")
            }
            print("\(status.lastCopy ?? "the backup") is complete")
        }

        /// Waits for a backup that is newer than the last one of `before`.
        private func follow(_ api: LocalAgentClient, after before: BackupStatus) async throws -> BackupStatus {
            var asked: ContinuousClock.Instant = .now
            var hasBegun: Bool = false
            return try await JobFollower(isQuiet: json).follow {
                do { return try await api.status() } catch {
                    // An agent that restarts forgets the request, so the backup has to show again that it runs.
                    hasBegun = false
                    asked = .now
                    throw error
                }
            } assess: { (node: NodeStatus) in
                let status: BackupStatus? = node.backup
                // The names are times. Deleting the newest backup makes an older one the last.
                if let status, let copy = status.lastCopy, copy > before.lastCopy ?? "" { return .ended(status) }
                if status?.copyingMB != nil { hasBegun = true }
                // Failures are ignored while the backup is still copying data.
                if status?.copyingMB == nil, let failure = status?.failure,
                    Self.counts(failure, before: before.failure, hasBegun: hasBegun, after: .now - asked)
                {
                    throw CLIError(
                        failure.addingRemedy("The agent tries again later; `wolfscale backup now` does so at once"))
                }
                if !hasBegun, .now - asked > .seconds(60) {
                    throw CLIError(
                        """
                        no member has begun the backup within a minute; see the log of \(before.member) \
                        (`journalctl -u wolfscale` there)
                        """)
                }
                return .running(nil)
            }
        }

        /// Whether a backup is an old one that the agent could not see at the time of the request, because it could not
        /// read the destination.
        static func predatesRequest(_ copy: String, before: BackupStatus, askedAt: Date) -> Bool {
            guard before.lastCopy == nil, before.failure != nil, before.copyingMB == nil,
                let begun = BaseBackupMetadata.time(of: copy)
            else { return false }
            // A backup's name has whole seconds, and the hosts' clocks differ a little.
            return askedAt.timeIntervalSince(begun) > 5
        }

        /// Whether a failure belongs to this backup. An earlier one may be fixed, so it counts only if it persists.
        static func counts(_ failure: String, before: String?, hasBegun: Bool, after waited: Duration) -> Bool {
            hasBegun || failure != before || waited > .seconds(15)
        }
    }

    struct List: ParsableCommand {
        static let configuration = CommandConfiguration(commandName: "list", abstract: "List the backups.")

        @OptionGroup var options: ConfigFileOption
        @OptionGroup var versions: S3ObjectVersionOptions
        @Flag(help: "Print one JSON object per line.") var json = false

        func run() throws {
            let configuration: Configuration = try options.load()
            let catalog = try configuration.openBackups(versionsUntil: versions.cutoff())
            let inventory = try catalog.inventory()
            let (copies, windows) = (
                inventory.copies, RecoveryWindow.all(try RestorableInterval.all(inventory, in: catalog))
            )
            let unproven: [BaseBackupMetadata] = try catalog.unprovenCopies(in: inventory)
            defer {
                for obstacle in inventory.usable.last?.restoreObstacles(given: configuration) ?? [] {
                    let text: String = "warning: this host cannot restore the newest backup: \(obstacle)"
                    json ? printError(text) : print(text)
                }
                if let text = BaseBackupMetadata.warning(forUnproven: unproven).map({ "warning: " + $0 }) {
                    json ? printError(text) : print(text)
                }
                for (id, reason) in inventory.unusable.sorted(by: <) {
                    let text = "The backup \(id) cannot be restored: \(reason)".addingRemedy(
                        "Use another one, or make a new one with `wolfscale backup now`")
                    json ? printError(text) : print(text)
                }
            }
            if json {
                for copy in copies {
                    var listed: ListedBackup = ListedBackup(copy, windows.last { $0.copies.contains(copy.id) })
                    listed.positionUnproven = unproven.contains(copy) ? true : nil
                    try listed.printAsJSON(keys: .convertToSnakeCase)
                }
                return
            }
            if copies.isEmpty, inventory.unreadable.isEmpty {
                return print("there are no backups yet" + catalog.recoveryHint)
            }
            var table = TextTable(
                ["ID (UTC)", "DATA MB", "STORED MB", "MARIADB", "MADE BY", "METHOD"], rightAligned: [1, 2])
            for copy in copies {
                table.add([
                    copy.id, "\(copy.dataBytes >> 20)", "\(copy.storedBytes >> 20)", copy.version, copy.node,
                    copy.method,
                ])
            }
            print(table.render())
            if windows.isEmpty, inventory.usable.last?.site != nil {
                print(
                    "\nYou can restore the latest state now, and a point in time once more of the log is stored")
            }
            for (index, window) in windows.reversed().enumerated() {
                let moments = "\(RestoreTimeFormat.show(window.since)) until \(RestoreTimeFormat.show(window.until))"
                print(index == 0 ? "\nYou can restore any moment since \(moments)" : "and any since \(moments)")
                for (after, before) in window.excluded {
                    print(
                        "  only by --to-gtid between \(RestoreTimeFormat.show(after)) and \(RestoreTimeFormat.show(before))"
                    )
                }
            }
        }
    }

    /// A backup as `backup list --json` prints it, independent of the stored format.
    private struct ListedBackup: Encodable {
        var id, since, version, node, method: String
        /// The latest point in time that can be restored from this backup; nil if there is none.
        var until: String?
        /// The times between `since` and `until` that can be restored only by GTID.
        var excluded: [[String: String]]
        var dataBytes, storedBytes: UInt64
        /// True for a physical backup of a Galera node that nothing has compared with the log; otherwise nil.
        var positionUnproven: Bool?

        init(_ copy: BaseBackupMetadata, _ window: RecoveryWindow?) {
            let start = max(copy.sinceTime, window?.since ?? .distantPast)
            (since, until) = (start.formatted(.iso8601), window?.until.formatted(.iso8601))
            excluded = (window?.excluded ?? []).filter { $0.before > start }.map {
                ["after": $0.after.formatted(.iso8601), "before": $0.before.formatted(.iso8601)]
            }
            (id, version, node, method) = (copy.id, copy.version, copy.node, copy.method)
            (dataBytes, storedBytes) = (copy.dataBytes, copy.storedBytes)
        }
    }

    struct Delete: ParsableCommand {
        static let configuration = CommandConfiguration(commandName: "delete", abstract: "Delete a backup.")

        @OptionGroup var options: ConfigFileOption
        @Argument(help: "The backup's ID, as `wolfscale backup list` shows it.") var id: String
        @Flag(help: "Allow deleting the last backup.") var yes = false
        @Flag(help: "Print what was deleted as JSON.") var json = false

        func run() throws {
            try options.load().openBackups().delete(id, evenTheLast: yes)
            if json { return try ["deleted": id].printAsJSON() }
            print("deleted \(id)")
        }
    }

    struct TestRestore: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "check", abstract: "Restore the newest backup into a scratch server, and check its tables.",
            discussion: "Needs as much free space as the database takes. Everything is removed afterwards.")

        @OptionGroup var options: ConfigFileOption
        @Option(
            help: ArgumentHelp(
                "Where the scratch server goes; backup.check_dir if not given.", valueName: "directory"))
        var directory: PathArgument?
        @Flag(help: "Print the result as JSON, and nothing else.") var json = false

        func run() async throws {
            let configuration = try options.load()
            let catalog = try configuration.openBackups()
            let server = try ScratchRestoreServer(in: directory?.path ?? configuration.backupCheckDirectory)
            defer { server.remove() }
            StderrLogHandler.bootstrap(level: .error, format: .text)
            do {
                let result = try await server.checkNewestBackup(in: catalog, of: configuration) { [json] text in
                    if !json { print(text) }
                }
                if json { return try result.printAsJSON() }
                let compared = result.compared > 0 ? "; \(result.compared) compared with this host's" : ""
                print("the backup is good: \(result.tables) tables, to \(result.position)\(compared)")
            } catch let error as CLIError { throw error } catch {
                throw CLIError(
                    "the backup could not be restored: \(error)".addingRemedy(
                        """
                        See /usr/share/doc/wolfscale/docs/run/backup.md#check-backups, and make a new backup with \
                        `wolfscale backup now`
                        """))
            }
        }
    }

    /// What an agent runs as its ``PositionProofProcess``.
    struct ProvePosition: ParsableCommand {
        static let configuration: CommandConfiguration = CommandConfiguration(
            commandName: PositionProofProcess.commandName,
            abstract: "Compare the physical backup on standard input with the log.", shouldDisplay: false)

        @Argument(help: "Where the backup is unpacked.") var directory: String
        @OptionGroup var options: ConfigFileOption

        func run() throws {
            // A write to an unpacker that has failed must end in a verdict.
            signal(SIGPIPE, SIG_IGN)
            let server: ScratchRestoreServer = try ScratchRestoreServer(in: directory)
            defer { server.remove() }
            // Only the copy of an encrypted node can need the configuration, which says where the keys are.
            let configuration: Configuration? = options.config == nil ? nil : try? options.load()
            try server.proveNewBackup(
                from: BlockingFileDescriptor(STDIN_FILENO), to: BlockingFileDescriptor(STDOUT_FILENO),
                serverOptions: configuration?.database.serverOptions ?? [])
        }
    }
}

extension BaseBackupMetadata {
    fileprivate var method: String { isLogical ? "logical" : "physical" }
}

/// Options that read the old versions of a versioned bucket.
struct S3ObjectVersionOptions: ParsableArguments {
    @Flag(help: "In a versioned bucket: also read objects that a delete marker hides.") var includeDeleted = false
    @Option(
        help: ArgumentHelp(
            "As --include-deleted, and ignore what the bucket received after this time.", valueName: "time"))
    var storedBefore: String?

    func cutoff() throws -> Date? {
        try storedBefore.map { try RestoreTimeFormat.read($0, option: "--stored-before") }
            ?? (includeDeleted ? .distantFuture : nil)
    }
}
