import API
import ClusterCore
import Config
import CoreFoundation
import Foundation
import Glibc
import Jobs
import Logging
import NIOCore
import NIOPosix
import Platform
import Replication
import WANLink

/// Replicates the API tokens by gossip, without a leader. Each member's report carries a fingerprint of its tokens, and
/// a member that sees a different one sends its whole list. Changes to the file take effect without a restart.
@NodeLoop
package final class APITokenSync: NodeComponent {
    private static let pollInterval = Duration.milliseconds(500)

    package let environment: NodeEnvironment
    package nonisolated let directory: LockedAPITokenRegistry
    private let file: APITokenFile
    private let network: PeerNetwork
    private var current: TokenFileSnapshot
    private var lastError: String?
    private var isBusy = false
    private var schedules: [NodeNumber: APITokenSyncBackoff] = [:]
    /// Token lists from peers that arrived while the file was being read or written.
    private var queued: [NodeNumber: ByteBuffer] = [:]

    init(_ environment: NodeEnvironment, network: PeerNetwork) throws {
        self.environment = environment
        self.network = network
        file = APITokenFile(dataDirectory: environment.configuration.node.dataDirectory)
        // Stat the file before reading it, so that the next poll detects a write in between.
        let stamp = file.stamp
        current = try TokenFileSnapshot(file.read(now: environment.clock.date), stamp)
        directory = LockedAPITokenRegistry(current.book)
    }

    package var fingerprint: String { current.fingerprint }

    func start() {
        jobs.makeJob("watching the API tokens").start { [self] in
            while true {
                try await clock.sleep(for: Self.pollInterval)
                pollFile()
            }
        }
    }

    /// The content of the token file, read and encoded off the node's event loop.
    private struct TokenFileSnapshot: Sendable {
        var book: APITokenRegistry
        var stamp: FileStatus?
        var fingerprint: String
        var payload: ByteBuffer?

        init(_ book: APITokenRegistry, _ stamp: FileStatus?) throws {
            self.book = book
            self.stamp = stamp
            fingerprint = book.fingerprint
            payload = book.isEmpty ? nil : PeerMessage.encode(tokens: ByteBuffer(bytes: try book.encoded()))
        }
    }

    private func pollFile() {
        run { [file, clock, seen = current.stamp] in
            let stamp = file.stamp
            return stamp == seen ? nil : try TokenFileSnapshot(try file.read(now: clock.date), stamp)
        }
    }

    /// Merges a token list from a peer into the local file.
    package func received(_ bytes: ByteBuffer, from peer: NodeNumber) {
        guard !isBusy else { return queued[peer] = bytes }
        run { [file, clock] in
            let theirs = try APITokenRegistry(Data(bytes.readableBytesView), now: clock.date)
            let updated = try file.update(now: clock.date) { $0.merge(theirs.records, now: clock.date) }
            return try TokenFileSnapshot(updated.book, updated.stamp)
        }
    }

    /// Sends our tokens to a peer whose report has a different fingerprint. Releases without tokens report nil.
    package func compareFingerprint(_ theirs: String?, from peer: NodeNumber, now: ClusterCore.Instant) {
        guard let theirs, theirs != fingerprint, let payload = current.payload else { return }
        guard schedules[peer, default: APITokenSyncBackoff()].claim(own: fingerprint, theirs: theirs, now: now) else {
            return
        }
        guard payload.readableBytes <= network.configuration.controlFrameBytesMax else {
            return logger.error(
                """
                there are too many API tokens to send to the other members, so new tokens and revocations may not \
                reach them. Make tokens with --expires, since those are forgotten 30 days after their expiry
                """)
        }
        network.sendControl(payload, to: peer)
    }

    nonisolated static func changes(from old: [APITokenRecord], to new: [APITokenRecord]) -> [String] {
        new.compactMap { record in
            let previous = old.first { $0.id == record.id }
            guard record.revoked == nil else {
                return previous?.revoked == nil ? "the API's token \(record.name) (\(record.role)) was revoked" : nil
            }
            guard previous == nil else { return nil }
            let end = record.expires.map { ", valid until \($0.formatted(.iso8601))" } ?? ""
            return "the API has a new token: \(record.name), with the role \(record.role)\(end)"
        }
    }

    /// Runs one operation on the token file at a time. A poll that is dropped here is repeated after the next interval.
    private func run(_ work: @escaping @Sendable () throws -> TokenFileSnapshot?) {
        guard !isBusy else { return }
        isBusy = true
        threads.runIfActive(eventLoop: NodeLoop.eventLoop, work).whenComplete { [weak self] result in
            NodeLoop.assumeIsolated { self?.finish(result) }
        }
    }

    private func finish(_ result: Result<TokenFileSnapshot?, any Error>) {
        isBusy = false
        defer { if let (peer, bytes) = queued.popFirst() { received(bytes, from: peer) } }
        switch result {
        case .success(nil): lastError = nil
        case .success(let snapshot?):
            lastError = nil
            current.stamp = snapshot.stamp
            guard snapshot.fingerprint != fingerprint else { return }
            directory.use(snapshot.book)
            let changes = Self.changes(from: current.book.records, to: snapshot.book.records)
            current = snapshot
            for change in changes {
                logger.notice("\(change)")
                history.accessLog(change)
            }
        case .failure(let error):
            if lastError != "\(error)" {
                logger.error(
                    "cannot read the list of API tokens; the previous one stays in use",
                    metadata: ["reason": "\(error)"])
            }
            lastError = "\(error)"
        }
    }
}

/// When to send the API tokens to a member whose list differs. A message is lost if that member restarts, so the first retry comes soon.
/// Later ones back off, because a member that cannot write its file never catches up.
struct APITokenSyncBackoff {
    private static let delayMin = Duration.seconds(1)
    private static let delayMax = Duration.seconds(15)

    private var last: (own: String, theirs: String, at: Instant)?
    private var retryDelay = delayMin

    /// Whether to send now. If so, the list counts as sent.
    ///
    /// - Parameters:
    ///   - own: The fingerprint of this member's list.
    ///   - theirs: The fingerprint that the other member reports.
    mutating func claim(own: String, theirs: String, now: Instant) -> Bool {
        if let last {
            let isRetry = last.own == own && last.theirs == theirs
            guard now.duration(since: last.at) >= (isRetry ? retryDelay : Self.delayMin) else { return false }
            retryDelay = isRetry ? min(retryDelay * 2, Self.delayMax) : Self.delayMin
        }
        last = (own, theirs, now)
        return true
    }
}

/// A member's copy of the HTTP API's tokens: `<data_dir>/api/tokens.json`. `wolfscale token` and the agent both change
/// it, under a file lock. All calls block.
package struct APITokenFile: Sendable {
    private static let bytesMax: UInt64 = 4 << 20

    let folder: String
    var path: String { folder + "/tokens.json" }

    package init(dataDirectory: String) { folder = dataDirectory + "/api" }

    /// Reads the tokens. A missing file counts as an empty list.
    package func read(now: Date = Date()) throws(AgentError) -> APITokenRegistry {
        guard let stamp = FileStatus(path) else { return APITokenRegistry() }
        guard stamp.bytes <= Self.bytesMax else {
            throw AgentError(
                "\(path) is too large to be a list of API tokens; replace it with the same file from another member")
        }
        do {
            return try APITokenRegistry(try Data(contentsOf: URL(fileURLWithPath: path)), now: now)
        } catch let error as DecodingError {
            throw AgentError(
                "\(path) is not a list of tokens (\(error)); restore a copy of another member's, or remove it")
        } catch {
            throw AgentError(
                "\(path) cannot be read: \(error.readableReason); it must belong to the user that runs the agent")
        }
    }

    /// Lets `body` change the tokens under the file lock, and writes them back if they changed.
    package func update<Value>(
        now: Date = Date(), _ body: (inout APITokenRegistry) throws -> Value
    ) throws -> (value: Value, book: APITokenRegistry, stamp: FileStatus?) {
        try DurableFile.makeDirectoryInheritingOwner(folder)
        let lock = try takeLock()
        defer { close(lock) }
        let before = try read(now: now)
        var book = before
        let value = try body(&book)
        if book != before {
            let text = String(decoding: try book.encoded(), as: UTF8.self) + "\n"
            try DurableFile.write(text, to: path)
            DurableFile.giveToOwnerOfFolder(path)
        }
        return (value, book, stamp)
    }

    /// Takes the token file's exclusive lock. Closing the returned descriptor, or exiting, releases it.
    private func takeLock() throws(AgentError) -> CInt {
        let path = folder + "/lock"
        let descriptor = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else {
            throw AgentError(
                """
                \(path) cannot be opened: \(String(cString: strerror(errno))); the file and its folder must belong to \
                the user that runs the agent
                """)
        }
        DurableFile.giveToOwnerOfFolder(path)
        while flock(descriptor, LOCK_EX) != 0 {
            guard errno == EINTR else {
                let reason = String(cString: strerror(errno))
                close(descriptor)
                throw AgentError(
                    "\(path) cannot be locked: \(reason); check that its file system supports locks, and try again")
            }
        }
        return descriptor
    }

    var stamp: FileStatus? { FileStatus(path) }
}
