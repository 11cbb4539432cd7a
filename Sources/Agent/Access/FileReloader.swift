import Dispatch
import Glibc
import Logging
import Platform
import Synchronization

/// Reloads certificates and keys when their files change, and on SIGHUP. It logs their expiry warnings once a day.
@NodeLoop
final class FileReloader {
    private struct Item {
        let name: String
        let files: [String]
        let warning: @NodeLoop () -> String?
        let reload: @NodeLoop () async throws -> Void
        var loaded: [FileStatus?]
        /// The status of the files at the last failed reload.
        var failed: [FileStatus?]?
        var failure: String?
        var nextWarningAt = ContinuousClock.now
    }

    private let logger: Logger
    private var items: [Item] = []
    private var polling: Task<Void, Never>?

    init(logger: Logger) { self.logger = logger }

    /// - Parameters:
    ///   - name: In the plural, such as "certificates".
    ///   - files: Links are followed, because certbot and Kubernetes redirect them. With no files, only SIGHUP reloads.
    ///   - reload: Must leave the old state in use if it throws.
    func watch(
        _ name: String, files: [String], warning: @escaping @NodeLoop () -> String? = { nil },
        reload: @escaping @NodeLoop () async throws -> Void
    ) {
        items.append(
            Item(name: name, files: files, warning: warning, reload: reload, loaded: files.map { FileStatus($0) }))
    }

    var warnings: [String] { items.flatMap { [$0.failure, $0.warning()] }.compactMap(\.self) }

    func start() {
        polling = Task {
            while (try? await Task.sleep(for: .seconds(1))) != nil { await poll(isForced: Hangup.take()) }
        }
    }

    func stop() { polling?.cancel() }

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
            if item.nextWarningAt <= .now, let warning = item.warning() {
                items[index].nextWarningAt = .now + .seconds(86_400)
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
                if isForced || item.failure == nil { logger.error("\(text)", metadata: ["error": "\(error)"]) }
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
enum Hangup {
    private static let isPending = Atomic(false)
    private static let source = Mutex<(any DispatchSourceSignal)?>(nil)

    /// Installs the handler, so that SIGHUP no longer terminates the process.
    static func trap() {
        signal(SIGHUP, SIG_IGN)
        source.withLock { source in
            source = DispatchSource.makeSignalSource(signal: SIGHUP, queue: .global())
            source?.setEventHandler { isPending.store(true, ordering: .relaxed) }
            source?.resume()
        }
    }

    /// Whether SIGHUP has arrived since the last call.
    static func take() -> Bool { isPending.exchange(false, ordering: .relaxed) }
}
