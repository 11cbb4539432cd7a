import ClusterCore
import DataTransfer
import Jobs
import Logging
import Platform
import ReplicatedLog
import Replication
import WANLink

/// Serves copies of this node's database to other members and to backups, one at a time.
@NodeLoop
final class PhysicalCopyServer: UsesMariaDBSupervisor {
    let driver: MariaDBSupervisor
    private var donor: PhysicalCopyDonor?
    private let sending: Job
    /// Set after DDL on a non-InnoDB table has invalidated a copy. Later copies tolerate such DDL, or they might be
    /// retried forever.
    private var acceptsChanges = false

    private static let catchUpTimeout = Duration.seconds(60)
    private static let pollInterval = Duration.seconds(1)
    private static let flushTimeout = Duration.seconds(10)

    init(_ driver: MariaDBSupervisor) {
        self.driver = driver
        sending = driver.jobs.makeJob("sending a copy")
    }

    /// - Parameter isSpooled: The copy goes to this host's disk first, so that its receiver may be slow.
    func open(for id: String, isSpooled: Bool = false) -> DatabaseCopyResponse {
        guard donor == nil else {
            return .refused("this node is already giving another member a copy; try again when that copy has finished")
        }
        let ends: (BlockingFileDescriptor, BlockingFileDescriptor)
        do { ends = try BlockingFileDescriptor.socketPair() } catch { return .refused("\(error)") }
        let donor = PhysicalCopyDonor(over: ends.0)
        self.donor = donor
        sending.start { [self] in
            do {
                let request = try await BlockingThread.run("copy") { try donor.request() }
                // `mariadb-backup` reads only redo log that is synced, and blocks commits while it waits for that.
                driver.durability.isDonor = true
                defer { driver.durability.isDonor = false }
                var prepared: PhysicalCopyDonor.MariabackupSettings
                do {
                    try await driver.durability.requireFull()
                    prepared = try await source(for: request)
                } catch {
                    donor.refuse("\(error)")
                    throw error
                }
                prepared.isSpooled = isSpooled
                logger.notice("sending a copy of the database", metadata: ["to": "\(id)"])
                try await BlockingThread.run("copy") { [prepared, acceptsChanges] in
                    try donor.send(prepared, as: request, acceptsChanges: acceptsChanges)
                }
                logger.notice("the copy of the database is sent", metadata: ["to": "\(id)"])
            } catch {
                if error as? DataTransferError == PhysicalCopyDonor.tablesChanged { acceptsChanges = true }
                logger.warning(
                    "could not send a copy of the database to \(id): \(error)",
                    metadata: [
                        "advice":
                            "`wolfscale status` on \(id) shows whether it asks again; both hosts need mariadb-backup"
                    ])
            }
            self.donor = nil
        }
        return .socket(ends.1.number)
    }

    /// Waits until the local database has applied the requested entry, and checks that it can be a donor.
    private func source(for request: PhysicalCopyRequest) async throws -> PhysicalCopyDonor.MariabackupSettings {
        let deadline = clock.now + Self.catchUpTimeout
        // The wait ends if the database turns out to be damaged; the copy is then refused.
        while driver.damage == nil, try await !driver.waitUntilApplied(request.through, within: Self.pollInterval) {
            guard clock.now < deadline else {
                throw DataTransferError(
                    """
                    the donor's database is too far behind the log; let it catch up, or name another donor with \
                    `wolfscale rebuild NODE --from DONOR`
                    """)
            }
        }
        do { try await DirtyPageFlusher.write(server.administration, within: Self.flushTimeout) } catch {
            logger.debug("cannot flush dirty pages before the copy", metadata: ["error": "\(error)"])
        }
        switch role.state {
        case .primary, .replica:
            // The requesting member may not know yet that this database is damaged, and would copy the wrong rows.
            if let damage = driver.damage {
                throw DataTransferError(
                    "the database of \(identity.nodeID) is damaged, too, and waits for a copy (\(damage)). Another member is asked"
                )
            }
            var source = try server.copySource(isPrimary: driver.isPrimary)
            if !driver.isPrimary {
                source.binlog = DonorBinlogEndFinder(server: server.administration, log: cluster.log)
            }
            return source
        default: throw DataTransferError("the donor's database is \(role.state.name)")
        }
    }

    func cancel(_ reason: String) {
        sending.cancel()
        donor?.cancel(reason)
    }
}
