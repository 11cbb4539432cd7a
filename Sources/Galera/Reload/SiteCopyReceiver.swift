import APIModel
import ClusterCore
import Config
import DataTransfer
import Foundation
import Logging
import NIOCore
import Platform
import Replication
import WANLink

/// The step of a reload that transfers the data. ``SiteDataReload`` does everything before and after it.
@NodeLoop
package protocol SiteCopyReceiver: AnyObject, Sendable {
    /// Replaces this site's data with a consistent copy from the site of `other`, and returns its GTID position.
    ///
    /// - Parameter nodes: All nodes of this site, which are fenced. The copy is written through the first.
    func receive(from other: Member, into nodes: [PeerAddress]) async throws -> GTIDPosition
    /// Has the result of ``receive(from:into:)``, but transfers only what differs. Rows are exported before they are
    /// overwritten or deleted.
    ///
    /// - Parameter didExport: Called when the export is durable, before the first change to the site.
    func resync(
        from other: Member, into nodes: [PeerAddress], plan: SiteResyncPlan, didExport: @NodeLoop () throws -> Void
    ) async throws -> GTIDPosition
    /// Adds the progress of the latest copy to a reload's status.
    func fill(_ status: inout SiteDataReloadStatus)
    /// Aborts the latest copy if it is in flight, and forgets its progress.
    func reset()
}

/// Receives a copy as SQL over the agents' link, and resumes it after each outage.
@NodeLoop
final class LogicalCopyReceiver: SiteCopyReceiver, NodeComponent {
    let environment: NodeEnvironment
    private let login: SQLLogin
    private var writer: SiteCopyWriter?
    /// What the copy in flight is doing; nil if there is none.
    private var step: String?

    private static let reconnectPause: Duration = .milliseconds(300)

    init(_ environment: NodeEnvironment, login: SQLLogin) {
        self.environment = environment
        self.login = login
    }

    func fill(_ status: inout SiteDataReloadStatus) {
        guard let progress = writer?.progress else { return }
        if let step { status.step = step }
        (status.copiedBytes, status.receivedBytes) = (progress.writtenBytes, progress.receivedBytes)
        status.totalBytes = progress.header?.bytes ?? 0
        if progress.isComplete {
            (status.leftOut, status.serviceAccounts) = (progress.leftOut, progress.serviceAccounts)
        }
    }

    func reset() { writer.take()?.close() }

    func receive(from other: Member, into nodes: [PeerAddress]) async throws -> GTIDPosition {
        let logins = nodes.map { login.configuration(at: $0) }
        let writer = try await BlockingThread.run("site-copy") { [accounts = configuration.galera.serviceAccounts] in
            try SiteCopyWriter(to: logins[0], of: logins, serviceAccounts: accounts)
        }
        self.writer = writer
        defer {
            writer.close()
            step = nil
        }
        let id = UUID().uuidString
        step = "copying"
        while !writer.progress.isComplete {
            try Task.checkCancellation()
            let reader = BlockingChannelReader()
            let request = try SiteCopyRequest(id: id, offset: writer.progress.receivedBytes).message()
            if let channel = await send(request, to: other, answeredTo: reader) {
                defer { channel.close(promise: nil) }
                step = "copying"
                try await withTaskCancellationHandler {
                    try await BlockingThread.run("site-copy") { try writer.receive(from: reader) }
                } onCancel: {
                    channel.close(promise: nil)
                }
            }
            if !writer.progress.isComplete { try await clock.sleep(for: Self.reconnectPause) }
        }
        guard let beginning = writer.progress.header else { throw AgentError("the copy has no header") }
        for account in writer.progress.serviceAccounts {
            logger.notice("kept with this site's password and privileges: account \(account)")
        }
        return beginning.position.position
    }

    func resync(
        from other: Member, into nodes: [PeerAddress], plan: SiteResyncPlan, didExport: @NodeLoop () throws -> Void
    ) async throws -> GTIDPosition {
        throw AgentError("this agent cannot resynchronise a site; run `wolfscale bridge reload`")
    }

    /// Connects to the other site and sends the request; nil while the link is down.
    private func send(_ request: [UInt8], to other: Member, answeredTo reader: BlockingChannelReader) async -> (
        any Channel
    )? {
        do {
            let channel = try await peers.transport.openCopy(from: other.number, handler: reader)
            // A failed write closes the channel, which the reader notices.
            channel.writeAndFlush(ByteBuffer(bytes: request), promise: nil)
            return channel
        } catch {
            step = "waiting for the link"
            logger.debug("the copy waits for the link", metadata: ["error": "\(error)"])
            return nil
        }
    }
}
