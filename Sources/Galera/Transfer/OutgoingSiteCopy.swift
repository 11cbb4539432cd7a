import DataTransfer
import Platform

/// A copy or a difference that the primary site sends. It outlives the connections over which it is sent.
struct OutgoingSiteCopy: Sendable {
    /// See ``SiteCopyRequest/id``.
    let id: String
    let spool: TransferSpoolFile
    /// Nil for a full copy.
    let inbox: ResyncSignatureInbox?

    func close() {
        spool.close()
        inbox?.close()
    }

    /// Sends the copy from `offset`, and meanwhile receives the rest of a concurrent signature. Blocks.
    func serve(from offset: UInt64, on socket: BlockingFileDescriptor) throws {
        var intake: OneShotThread<Void>?
        // The caller closes the socket, which the other thread must have left by then.
        defer { try? intake?.join() }
        if let inbox, inbox.isConcurrent {
            let received: UInt64 = inbox.receivedBytes
            try socket.write(ResyncFrame.resume(received).encoded())
            intake = OneShotThread("site-copy") {
                do { try inbox.receive(from: socket, at: received) } catch let error as DataTransferError {
                    inbox.close(error)
                }
                // Closing a socket with unread data could discard the end of the answer.
                while try !socket.read(upTo: SiteCopyServer.chunkBytes).isEmpty {}
            }
        }
        do {
            if try spool.stream(from: offset, chunkBytes: SiteCopyServer.chunkBytes, socket.write) { return }
            try socket.write(
                SiteCopyFrame.failed("the copy is no longer at the other site, and begins again").encoded())
        } catch {
            socket.shutDown()
            throw error
        }
    }
}
