import ClusterCore
import DataTransfer
import MariaDBClient
import Platform
import Replication

/// The standby site's side of a verification: answers with checksums of its snapshot and of its definitions.
@NodeLoop
final class StandbyChecksumResponder: UsesBridgeActionExecutor {
    let bridge: BridgeActionExecutor
    private var snapshot: ConsistentReadSession?
    private var release: ScheduledTimer?
    private var expiry: ScheduledTimer?

    /// The longest pause of the applier, even if the primary site fails during a verification.
    private static let holdMax = Duration.seconds(10)
    private static let openMax = Duration.seconds(120)
    private static let pollInterval = Duration.milliseconds(10)
    /// The number of the primary site's rows in a range that is compared row by row.
    static let partRows = 300
    /// The number of rows that fit into a response frame. It exceeds ``partRows``, for rows that only the standby has.
    static let rowsListedMax = 700

    init(_ bridge: BridgeActionExecutor) { self.bridge = bridge }

    func answer(_ request: SiteComparisonRequest) async -> PeerAnswer {
        do {
            switch request {
            case .hold: try pauseApplier()
            case .look(let lsn, let text):
                guard let gtid = GTID(text) else { return .refused(reason: "\(text) is no GTID") }
                try await openSnapshot(through: lsn, gtid)
            case .sum(let table, let range): return .checks(try await read(table.sum(of: range)))
            case .rows(let table, let range):
                return .checks(try await read(table.sums(of: range, rowsMax: Self.rowsListedMax)))
            case .close: close()
            case .definitionSums, .definitions, .agentUser, .keptAccounts:
                return .checks(try await readDefinitions(request))
            }
            return .done
        } catch { return .tryLater(reason: "\(error)") }
    }

    func close() {
        resumeApplier()
        expiry?.cancel()
        snapshot.take()?.close()
    }

    private func pauseApplier() throws {
        close()
        guard case .following(.running) = site.state else {
            throw ServerControlError.wrongState("the site is \(site.state.name)")
        }
        consensus.relay.limit = consensus.relay.committed
        release = clock.schedule(at: clock.now + Self.holdMax) { [weak self] in self?.resumeApplier() }
    }

    private func resumeApplier() {
        release.take()?.cancel()
        consensus.relay.limit = nil
    }

    private func openSnapshot(through lsn: LSN, _ gtid: GTID) async throws {
        guard let held = consensus.relay.limit, let holder = bridge.channel.holder else {
            throw ServerControlError.wrongState("the site's applier is not paused")
        }
        defer { resumeApplier() }
        consensus.relay.limit = max(held, lsn)
        let endpoint = site[holder]
        var applied = ""
        while consensus.relay.limit != nil {
            applied = try await endpoint.control.query("SELECT @@global.gtid_binlog_pos").scalar ?? ""
            if GTIDPosition(applied)?.covers(gtid) == true {
                let opened = try await ConsistentReadSession(endpoint.login)
                let seen = opened.position[gtid.domain]
                if seen == gtid {
                    snapshot = opened
                    expiry = clock.schedule(at: clock.now + Self.openMax) { [weak self] in self?.close() }
                    return
                }
                opened.close()
                // The last transaction is visible a moment after it is in the binary log.
                if let seen, seen.sequence > gtid.sequence {
                    throw ServerControlError.wrongState("\(endpoint.name) is past \(gtid), at \(seen)")
                }
            }
            try await clock.sleep(for: Self.pollInterval)
        }
        throw ServerControlError.wrongState(
            "\(endpoint.name) is too far behind: it is at \(applied), and needs \(gtid). It must be less than \(Self.holdMax.components.seconds) seconds behind; `wolfscale status` shows the lag"
        )
    }

    private func readDefinitions(_ request: SiteComparisonRequest) async throws -> [ChecksumResult] {
        guard let holder = bridge.channel.holder else {
            throw ServerControlError.wrongState("the site is \(site.state.name)")
        }
        let definitions = SiteSchemaReader(site[holder].login)
        defer { definitions.close() }
        return try await definitions.answer(request)
    }

    private func read(_ statement: String) async throws -> [ChecksumResult] {
        guard let snapshot else { throw ServerControlError.wrongState("the site's snapshot is closed") }
        return try await snapshot.checksums(statement)
    }
}
