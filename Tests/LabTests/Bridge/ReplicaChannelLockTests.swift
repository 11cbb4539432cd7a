import Foundation
import LabSupport
import MariaDBClient
import Probes
import Synchronization
import Testing

@Suite struct ReplicaChannelLockTests {
    /// Without the lock, MariaDB 11.8.9 crashes within about a hundred rounds.
    @Test func channelsCanBeListedWhileOneIsCreatedAndRemoved() throws {
        let lab = try BridgeLab(name: "channel-lock", nodes: 1)
        try BridgeTests.run(lab) {
            try lab.a.start()
            let node = lab.a.nodes[0]
            let (isDone, listings) = (Flag(), DispatchGroup())
            DispatchQueue.global().async(group: listings) {
                guard let reader = try? node.administrator() else { return }
                while !isDone.value.load(ordering: .relaxed),
                    (try? reader.queryChannels("SHOW ALL SLAVES STATUS")) != nil
                {
                    // Leaves the lock to the other session.
                    _ = try? reader.query("DO 1")
                }
            }
            defer {
                isDone.value.store(true, ordering: .relaxed)
                listings.wait()
            }
            let writer = try node.administrator()
            for _ in 1...500 {
                try writer.queryChannels(
                    "CHANGE MASTER 'other' TO MASTER_HOST = '127.0.0.1', MASTER_PORT = \(node.port)")
                try writer.queryChannels("RESET SLAVE 'other' ALL")
            }
            #expect(listings.wait(timeout: .now()) == .timedOut, "the reader has lost its connection")
        }
    }

    private final class Flag: Sendable { let value = Atomic(false) }
}
