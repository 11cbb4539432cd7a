import ClusterCore
import Logging
import MariaDBClient
import Platform
import Probes
import WANLink

/// Serves copies of this site's data to the other sites. Keeps one copy for each, so that it can resume after an
/// outage.
@NodeLoop
package final class SiteCopyServer {
    private unowned let bridge: BridgeDriver
    private let directory: String
    private let logger: Logger
    /// The current copies, by the `node.id` of the receiver.
    private var donors: [String: SiteCopyDonor] = [:]

    /// Called before a copy begins.
    private let prepare: @NodeLoop () async throws -> Void

    package init(
        _ bridge: BridgeDriver, directory: String, logger: Logger, prepare: @escaping @NodeLoop () async throws -> Void
    ) {
        self.prepare = prepare
        self.bridge = bridge
        self.directory = directory
        self.logger = logger
    }

    package func open(for id: String) -> CopyStream {
        let ends: (Descriptor, Descriptor)
        do { ends = try Descriptor.socketPair() } catch { return .refused("\(error)") }
        let line = ends.0
        Task { [weak self, logger] in
            do {
                let request = try await BlockingThread.run("site-copy") { try SiteCopyRequest.read(from: line) }
                do {
                    guard let donor = try await self?.donor(for: request, id) else { return line.close() }
                    try await BlockingThread.run("site-copy") { try donor.send(over: line, from: request.offset) }
                } catch let error as ControlError {
                    try line.write(SiteCopyDonor.refusal("\(error)"))
                }
            } catch { logger.info("the line to \(id) is cut; the copy waits for it", metadata: ["error": "\(error)"]) }
            line.close()
        }
        return .socket(ends.1.number)
    }

    package func stop() { for donor in donors.values { donor.close() } }

    private func donor(for request: SiteCopyRequest, _ id: String) async throws -> SiteCopyDonor {
        if let donor = donors[id], donor.id == request.id { return donor }
        guard request.offset == 0 else {
            throw ControlError.wrongState("the agent was restarted during the copy, which begins again")
        }
        try await prepare()
        let endpoint = try await quietest()
        // The receiver may have reconnected and repeated its request meanwhile. Two snapshots must never share an ID.
        if let donor = donors[id], donor.id == request.id { return donor }
        donors.removeValue(forKey: id)?.close()
        let logger = logger
        logger.notice("sending this site's data to \(id)", metadata: ["node": "\(endpoint.name)"])
        let new = try SiteCopyDonor(id: request.id, from: bridge.login(to: endpoint), in: directory) { failure in
            if let failure {
                logger.warning("cannot copy this site's data: \(failure)", metadata: ["node": "\(endpoint.name)"])
            } else {
                logger.notice("all of this site's data is read", metadata: ["node": "\(endpoint.name)"])
            }
        }
        donors[id] = new
        return new
    }

    /// The node with the fewest clients. In a tie, prefers one that the bridge does not use.
    private func quietest() async throws -> SiteEndpoint {
        var best: (endpoint: SiteEndpoint, clients: Int)?
        for endpoint in bridge.site.endpoints
        where [.healthy, .degraded].contains(endpoint.tracker.assessment.verdict) {
            let clients =
                try await endpoint.control.query(
                    """
                    SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE USER NOT IN ('system user', 'event_scheduler') \
                    AND USER <> SUBSTRING_INDEX(CURRENT_USER(), '@', 1) AND COMMAND NOT LIKE 'Binlog Dump%'
                    """
                ).scalar.flatMap { Int($0) } ?? 0
            let isBusy = endpoint.id == bridge.inUse
            let weight = clients * 2 + (isBusy ? 1 : 0)
            if best.map({ weight < $0.clients }) ?? true { best = (endpoint, weight) }
        }
        guard let best else { throw ControlError.wrongState("no Galera node of that site can be copied now") }
        return best.endpoint
    }
}
