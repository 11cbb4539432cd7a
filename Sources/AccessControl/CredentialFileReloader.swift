import ClusterCore
import Glibc
import Jobs
import Logging
import Platform
import Synchronization

/// Reloads certificates and keys when their files change, and on SIGHUP. It logs their expiry warnings once a day.
@NodeLoop
package final class CredentialFileReloader {
    private struct WatchedFiles {
        let name: String
        let files: [String]
        let warning: @NodeLoop () -> String?
        let reload: @NodeLoop () async throws -> Void
        var loaded: [FileStatus?]
        /// The status of the files at the last failed reload.
        var failed: [FileStatus?]?
        var failure: String?
        var nextWarningAt = Instant.zero
    }

    private static let pollInterval = Duration.seconds(1)
    private static let warningInterval = Duration.seconds(86_400)

    let clock: any NodeClock
    private let logger: Logger
    private var items: [WatchedFiles] = []

    package init(clock: any NodeClock, logger: Logger) {
        self.clock = clock
        self.logger = logger
    }

    /// Calls `reload` whenever one of `files` changes.
    ///
    /// - Parameters:
    ///   - name: What the files hold, in the plural, such as "certificates".
    ///   - files: Symlinks are followed, because certbot and Kubernetes redirect them. With no files, only SIGHUP reloads.
    ///   - reload: Must leave the old state in use if it throws.
    func watch(
        _ name: String, files: [String], warning: @escaping @NodeLoop () -> String? = { nil },
        reload: @escaping @NodeLoop () async throws -> Void
    ) {
        items.append(
            WatchedFiles(
                name: name, files: files, warning: warning, reload: reload, loaded: files.map { FileStatus($0) }))
    }

    var warnings: [String] { items.flatMap { [$0.failure, $0.warning()] }.compactMap(\.self) }

    package func start(on jobs: JobRunner) {
        jobs.makeJob("reloading files").start { [self] in
            while true {
                try await clock.sleep(for: Self.pollInterval)
                await poll(isForced: ReloadSignal.take())
            }
        }
    }

    private func poll(isForced: Bool) async {
        if isForced { logger.notice("SIGHUP: reloading certificates and keys. Changed settings need a restart") }
        let files = items.map(\.files)
        let found = try? await BlockingThread.run("reload") { files.map { $0.map { FileStatus($0) } } }
        for (index, stamps) in (found ?? []).enumerated() {
            let item = items[index]
            // A certificate that is not valid yet becomes usable without a change.
            if isForced || stamps != item.loaded || (item.failed != nil && !stamps.isEmpty) {
                await reload(index, stamps, isForced: isForced)
            }
            if item.nextWarningAt <= clock.now, let warning = item.warning() {
                items[index].nextWarningAt = clock.now + Self.warningInterval
                logger.warning("\(warning)")
            }
        }
    }

    private func reload(_ index: Int, _ stamps: [FileStatus?], isForced: Bool) async {
        var item = items[index]
        do {
            try await item.reload()
            (item.loaded, item.failed, item.failure) = (stamps, nil, nil)
            logger.notice("new \(item.name) are in use")
        } catch {
            // Files may be half replaced, so a failure counts only if they are the same at the next poll.
            if isForced || item.failed == stamps {
                let text = "cannot use the new \(item.name); the old ones stay in use"
                if isForced || item.failure == nil {
                    logger.error(
                        "\(text)", metadata: ["error": "\(error)", "advice": "correct the files; no restart is needed"])
                }
                item.failure = "\(text): \(error)"
            } else {
                item.failure = nil
            }
            item.failed = stamps
        }
        items[index] = item
    }
}

/// Catches SIGHUP, which requests a reload of certificates and keys.
package enum ReloadSignal {
    private static let isPending = Atomic(false)

    /// Installs the handler, so that SIGHUP no longer terminates the process.
    package static func trap() { SignalTrap.install([SIGHUP]) { isPending.store(true, ordering: .relaxed) } }

    /// Whether SIGHUP has arrived since the last call.
    static func take() -> Bool { isPending.exchange(false, ordering: .relaxed) }
}
