import API
import ClusterCore
import Foundation
import Logging
import NIOCore
import NIOPosix
import Platform
import Replication
import WANLink

/// Replicates the API tokens by gossip, without a leader. Each member's report carries a fingerprint of its tokens, and
/// a member that sees a different one sends its whole list. Changes to the file take effect without a restart.
@NodeLoop
final class APITokenSync {
    nonisolated let directory: TokenDirectory
    private let file: APITokenFile
    private let network: PeerNetwork
    private let threads: NIOThreadPool
    private let logger: Logger
    private(set) var fingerprint: String
    private var payload: ByteBuffer?
    private var seen: FileStatus?
    private var complaint: String?
    private var isBusy = false
    private var schedules: [NodeNumber: TokenSendSchedule] = [:]
    /// Token lists from peers that arrived while the file was being read or written.
    private var queued: [NodeNumber: ByteBuffer] = [:]
    private var timer: RepeatedTask?
    private var records: [TokenRecord] = []
    private var journal: @Sendable (String) -> Void = { _ in }

    init(_ file: APITokenFile, network: PeerNetwork, threads: NIOThreadPool, logger: Logger) throws(AgentError) {
        // Stat the file before reading it, so that the next poll detects a write in between.
        let stamp = file.stamp
        let book = try file.read()
        self.file = file
        self.network = network
        self.threads = threads
        self.logger = logger
        directory = TokenDirectory(book)
        seen = stamp
        fingerprint = book.fingerprint
        records = book.records
        do { payload = try Known(book, stamp).payload } catch {
            logger.error("cannot send the API tokens to the other members", metadata: ["error": "\(error)"])
        }
    }

    /// - Parameter journal: Gets who may do more now, or less.
    func start(journal: @escaping @Sendable (String) -> Void) {
        self.journal = journal
        timer = NodeLoop.eventLoop.scheduleRepeatedTask(initialDelay: .seconds(1), delay: .milliseconds(500)) {
            [weak self] _ in NodeLoop.assumeIsolated { self?.look() }
        }
    }

    func stop() { timer?.cancel() }

    /// The content of the token file, read and encoded off the node's event loop.
    private struct Known: Sendable {
        var book: TokenBook
        var stamp: FileStatus?
        var fingerprint: String
        var payload: ByteBuffer?

        init(_ book: TokenBook, _ stamp: FileStatus?) throws {
            self.book = book
            self.stamp = stamp
            fingerprint = book.fingerprint
            payload = book.isEmpty ? nil : PeerMessage.encode(tokens: ByteBuffer(bytes: try book.encoded()))
        }
    }

    private func look() {
        let (file, seen) = (file, seen)
        run { () throws -> Known? in
            let stamp = file.stamp
            return stamp == seen ? nil : try Known(try file.read(), stamp)
        }
    }

    /// Merges a token list from a peer into the local file.
    func received(_ bytes: ByteBuffer, from peer: NodeNumber) {
        guard !isBusy else { return queued[peer] = bytes }
        let file = file
        run { () throws -> Known? in
            let theirs = try TokenBook(Data(bytes.readableBytesView), now: Date())
            let updated = try file.update { $0.merge(theirs.records, now: Date()) }
            return try Known(updated.book, updated.stamp)
        }
    }

    /// Sends our tokens to a peer whose report has a different fingerprint. Releases without tokens report nil.
    func heard(_ theirs: String?, from peer: NodeNumber, now: ClusterCore.Instant) {
        guard let theirs, theirs != fingerprint, let payload else { return }
        guard schedules[peer, default: TokenSendSchedule()].claim(own: fingerprint, theirs: theirs, now: now) else {
            return
        }
        guard payload.readableBytes <= network.configuration.controlFrameBytesMax else {
            return logger.error("there are too many API tokens to send to the other members")
        }
        network.sendControl(payload, to: peer)
    }

    nonisolated static func changes(from old: [TokenRecord], to new: [TokenRecord]) -> [String] {
        new.compactMap { record in
            let known = old.first { $0.id == record.id }
            guard record.revoked == nil else {
                return known?.revoked == nil ? "the API's token \(record.name) (\(record.role)) was revoked" : nil
            }
            guard known == nil else { return nil }
            let end = record.expires.map { ", valid until \($0.formatted(.iso8601))" } ?? ""
            return "the API has a new token: \(record.name), with the role \(record.role)\(end)"
        }
    }

    /// Runs one operation on the token file at a time. A poll that is dropped here is repeated by the timer.
    private func run(_ work: @escaping @Sendable () throws -> Known?) {
        guard !isBusy else { return }
        isBusy = true
        threads.runIfActive(eventLoop: NodeLoop.eventLoop, work).whenComplete { [weak self] result in
            NodeLoop.assumeIsolated { self?.ended(result) }
        }
    }

    private func ended(_ result: Result<Known?, any Error>) {
        isBusy = false
        defer { if let (peer, bytes) = queued.popFirst() { received(bytes, from: peer) } }
        switch result {
        case .success(nil): complaint = nil
        case .success(let known?):
            complaint = nil
            seen = known.stamp
            guard known.fingerprint != fingerprint else { return }
            directory.use(known.book)
            (fingerprint, payload) = (known.fingerprint, known.payload)
            for change in Self.changes(from: records, to: known.book.records) {
                logger.notice("\(change)")
                journal(change)
            }
            records = known.book.records
        case .failure(let error):
            if complaint != "\(error)" {
                logger.error(
                    "cannot read the list of API tokens; the previous one stays in use",
                    metadata: ["reason": "\(error)"])
            }
            complaint = "\(error)"
        }
    }
}
