import ClusterCore
import DataTransfer
import Logging
import NIOCore
import Platform
import ReplicatedLog
import Replication
import WANLink

/// Gives other members copies of this node's database, one at a time.
@NodeLoop
package final class CopyServer: NodeComponent {
    package let environment: NodeEnvironment
    private let driver: DatabaseDriver
    private var donor: CopyDonor?
    private var sending: Task<Void, Never>?
    /// Where tables outside InnoDB come and go all the time, one copy is made again, and not all of them for ever.
    private var acceptsChanges = false

    package init(_ environment: NodeEnvironment, _ driver: DatabaseDriver) {
        self.environment = environment
        self.driver = driver
    }

    /// - Parameter isSpooled: The copy goes to this host's disk first, so that its receiver may be slow.
    package func open(for id: String, isSpooled: Bool = false) -> CopyStream {
        guard donor == nil else { return .refused("this node is already giving another member a copy") }
        let ends: (Descriptor, Descriptor)
        do { ends = try Descriptor.socketPair() } catch { return .refused("\(error)") }
        let donor = CopyDonor(over: ends.0)
        self.donor = donor
        sending = Task { [logger] in
            do {
                let request = try await BlockingThread.run("copy") { try donor.request() }
                var prepared: CopyDonor.Source
                do { prepared = try await source(for: request) } catch {
                    donor.refuse("\(error)")
                    throw error
                }
                prepared.isSpooled = prepared.isSpooled || isSpooled
                logger.notice("sending a copy of the database", metadata: ["to": "\(id)"])
                let acceptsChanges = self.acceptsChanges
                try await BlockingThread.run("copy") { [prepared] in
                    try donor.send(prepared, as: request, acceptsChanges: acceptsChanges)
                }
                logger.notice("the copy of the database is sent", metadata: ["to": "\(id)"])
            } catch {
                if error as? CopyError == CopyDonor.tablesChanged { self.acceptsChanges = true }
                logger.warning("could not send a copy of the database to \(id): \(error)")
            }
            self.donor = nil
        }
        return .socket(ends.1.number)
    }

    /// Waits until this node's database holds what the request wants.
    private func source(for request: CopyRequest) async throws -> CopyDonor.Source {
        let deadline = ContinuousClock.now + .seconds(60)
        // A database that stops applying meanwhile is refused below.
        while driver.damage == nil, try await !driver.waitUntilApplied(request.through, within: .seconds(1)) {
            guard .now < deadline else { throw CopyError("the donor's database is too far behind the log") }
        }
        do { try await DirtyPages.write(driver.server.administration, within: .seconds(10)) } catch {
            logger.debug("the copy begins with changes in memory", metadata: ["error": "\(error)"])
        }
        switch driver.role.state {
        case .primary, .replica:
            // The member that asks may not have heard of it yet. Its copy would have the same wrong rows.
            if let damage = driver.damage {
                throw CopyError(
                    "the database of \(identity.nodeID) is damaged, too, and waits for a copy (\(damage)). Another member is asked"
                )
            }
            var source = try driver.server.copySource(isPrimary: driver.isPrimary)
            if !driver.isPrimary {
                source.binlog = DonorBinlog(server: driver.server.administration, log: cluster.log)
            }
            return source
        default: throw CopyError("the donor's database is \(driver.role.state.name)")
        }
    }

    package func cancel(_ reason: String) {
        sending?.cancel()
        donor?.cancel(reason)
    }
}
