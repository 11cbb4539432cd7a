import ClusterCore
import DataTransfer
import MariaDBClient
import Platform
import Replication

/// The standby site's side of a verification: answers with checksums of its snapshot and of its definitions.
@NodeLoop
package final class FedSiteRows {
    private unowned let bridge: BridgeDriver
    private var snapshot: RowSnapshot?
    private var release: Task<Void, Never>?
    private var expiry: Task<Void, Never>?

    /// The longest pause of the applier, even if the primary site fails during a verification.
    private static let holdMax = Duration.seconds(10)
    private static let openMax = Duration.seconds(120)

    init(_ bridge: BridgeDriver) { self.bridge = bridge }

    package func answer(_ request: SiteRequest) async -> PeerAnswer {
        do {
            switch request {
            case .hold: try hold()
            case .look(let lsn, let text):
                guard let gtid = GTID(text) else { return .refused(reason: "\(text) is no GTID") }
                try await look(through: lsn, gtid)
            case .sum(let table, let range): return .checks(try await read(table.sum(of: range)))
            case .rows(let table, let range):
                return .checks(try await read(table.sums(of: range, rowsMax: BridgeVerification.rowsListedMax)))
            case .close: close()
            case .definitionSums, .definitions, .agentUser, .keptAccounts:
                return .checks(try await readDefinitions(request))
            }
            return .done
        } catch { return .tryLater(reason: "\(error)") }
    }

    func close() {
        goOn()
        expiry?.cancel()
        snapshot?.close()
        snapshot = nil
    }

    private func hold() throws {
        close()
        guard case .following(.running) = bridge.bridge.state else {
            throw ControlError.wrongState("the site is \(bridge.bridge.state.name)")
        }
        bridge.relay.limit = bridge.relay.committed
        release = Task { [weak self] in
            do { try await Task.sleep(for: Self.holdMax) } catch { return }
            self?.bridge.relay.limit = nil
        }
    }

    private func goOn() {
        release?.cancel()
        release = nil
        bridge.relay.limit = nil
    }

    private func look(through lsn: LSN, _ gtid: GTID) async throws {
        guard let held = bridge.relay.limit, let holder = bridge.holder else {
            throw ControlError.wrongState("the site was not waiting")
        }
        defer { goOn() }
        bridge.relay.limit = max(held, lsn)
        let endpoint = bridge.site[holder]
        var applied = ""
        while bridge.relay.limit != nil {
            applied = try await endpoint.control.query("SELECT @@global.gtid_binlog_pos").scalar ?? ""
            if GTIDPosition(applied)?.covers(gtid) == true {
                let opened = try await RowSnapshot(bridge.login(to: endpoint))
                let seen = opened.position[gtid.domain]
                if seen == gtid {
                    snapshot = opened
                    return expire()
                }
                opened.close()
                // The last transaction is visible a moment after it is in the binary log.
                if let seen, seen.sequence > gtid.sequence {
                    throw ControlError.wrongState("\(endpoint.name) is past \(gtid), at \(seen)")
                }
            }
            try await Task.sleep(for: .milliseconds(10))
        }
        throw ControlError.wrongState(
            "\(endpoint.name) is too far behind: it is at \(applied), and needs \(gtid). It must be less than \(Self.holdMax.components.seconds) seconds behind; `wolfscale status` shows the lag"
        )
    }

    private func expire() {
        expiry = Task { [weak self] in
            do { try await Task.sleep(for: Self.openMax) } catch { return }
            self?.close()
        }
    }

    private func readDefinitions(_ request: SiteRequest) async throws -> [TableCheck] {
        guard let holder = bridge.holder else {
            throw ControlError.wrongState("the site is \(bridge.bridge.state.name)")
        }
        let definitions = SiteDefinitions(bridge.login(to: bridge.site[holder]))
        defer { definitions.close() }
        return try await definitions.answer(request)
    }

    private func read(_ statement: String) async throws -> [TableCheck] {
        guard let snapshot else { throw ControlError.wrongState("the site holds no rows any more") }
        return try await snapshot.read { session throws(SQLError) in
            try session.query(statement).rows.map(TableCheck.init)
        }
    }
}
