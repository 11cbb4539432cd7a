import Foundation
import MariaDBClient
import Synchronization

/// A client that adds rows to the table `journal`, and knows for any moment which of them the leader had.
public final class Journal: Sendable {
    private struct Write {
        var begun: Date
        /// Nil when the client never learned the outcome.
        var confirmed: Date?
    }

    private let cluster: LabCluster
    /// A row's id is its index.
    private let writes = Mutex<[Write]>([])
    private let isWriting = Atomic(false)
    private let finished = DispatchGroup()

    public init(_ cluster: LabCluster) throws {
        self.cluster = cluster
        try cluster.leader().client().query("CREATE TABLE journal (id INT PRIMARY KEY, v CHAR(32))")
    }

    public func start() {
        isWriting.store(true, ordering: .relaxed)
        finished.enter()
        Thread { [self] in
            while isWriting.load(ordering: .relaxed) {
                do { try write(cluster.leader().client()) } catch { usleep(50_000) }
            }
            finished.leave()
        }.start()
    }

    public func stop() {
        isWriting.store(false, ordering: .relaxed)
        finished.wait()
    }

    private func write(_ session: SQLSession) throws {
        defer { session.close() }
        while isWriting.load(ordering: .relaxed) {
            let id = writes.withLock { writes in
                writes.append(Write(begun: Date()))
                return writes.count - 1
            }
            try session.query("INSERT INTO journal VALUES (\(id), MD5(\(id)))")
            writes.withLock { $0[id].confirmed = Date() }
            usleep(100_000)
        }
    }

    /// Throws unless the table has all that was confirmed by then, and nothing that began later or never arrived.
    ///
    /// - Returns: how many rows it has.
    public func require(_ table: String, asOf moment: Date) throws -> Int {
        let session = try cluster.leader().client()
        defer { session.close() }
        let rows = try session.query("SELECT id, old.v <=> journal.v FROM \(table) old LEFT JOIN journal USING (id)")
            .rows
        if let row = rows.first(where: { $0[1] != "1" }) { throw LabError("the leader never had the row \(row)") }
        let ids = Set(rows.compactMap { $0[0].flatMap { Int($0) } })
        for (id, write) in writes.withLock({ $0 }).enumerated() {
            if let confirmed = write.confirmed, confirmed <= moment, !ids.contains(id) {
                throw LabError("row \(id) is missing, though confirmed \(moment.timeIntervalSince(confirmed)) s before")
            }
            // The log knows whole milliseconds.
            if write.begun > moment + 0.001, ids.contains(id) {
                throw LabError("row \(id) is there, though written \(write.begun.timeIntervalSince(moment)) s later")
            }
        }
        return ids.count
    }
}
