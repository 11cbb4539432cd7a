import ClusterCore
import ReplicatedLog
import Testing

@testable import Replication

@Suite struct SyncNoticeMailboxTests {
    private func synced(_ lsn: UInt64) -> WALSyncNotice { WALSyncNotice(result: .success(LSN(lsn)), generation: 0) }

    @Test func aNoticeThatIsAwaitedIsNeverMissed() throws {
        let mailbox = SyncNoticeMailbox()
        #expect(!mailbox.setAwaited(false))
        #expect(!mailbox.put(synced(1)) && !mailbox.put(synced(2)))
        #expect(mailbox.setAwaited(true), "it arrived before the loop began to wait")
        #expect(try mailbox.take()?.result.get() == LSN(2))
        #expect(mailbox.take() == nil)
        #expect(mailbox.put(synced(3)), "it arrived afterwards")
    }

    @Test func aFailedWriteAlwaysWakesTheLoop() {
        let mailbox = SyncNoticeMailbox()
        _ = mailbox.setAwaited(false)
        #expect(mailbox.put(WALSyncNotice(result: .failure(.closed), generation: 0)))
    }
}
