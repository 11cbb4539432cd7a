import APIModel
import ClusterCore
import Config
import Logging
import ReplicatedLog
import Replication

/// How the cluster continues when no member has a database that could be copied.
extension ReplicaRebuild {
    private var resolution: DatabaseTrustDecision {
        DatabaseTrustDecision(
            cluster.membership.members.filter(\.role.hasDatabase).map { member in
                guard member.number != identity.number else {
                    return .init(
                        number: member.number, doubt: database.doubt, applied: database.appliedLSN,
                        isOnline: !applyDelay.isInForce)
                }
                // A delayed member cannot be copied until an administrator suspends its delay, so it counts as offline.
                let report = cluster.recentReport(of: member.number)
                return .init(
                    number: member.number, doubt: report?.doubt, applied: report?.applied ?? .zero,
                    isOnline: report != nil && !cluster.isDelayed(member))
            })
    }

    /// Trusts this member's database if all databases are in doubt and this is the one to continue with.
    func resolveDoubt() {
        guard database.doubt != nil, resolution == .trust(identity.number) else { return }
        trust("because there is no other one to copy")
    }

    /// Trusts this member's database because an administrator has chosen it.
    func trustOnRequest() throws(AdministrationError) {
        let id = identity.nodeID
        guard let doubt = database.doubt else {
            throw .refused(reason: "the database of \(id) is not in doubt; see `wolfscale status`")
        }
        guard doubt != .unusable else {
            throw .refused(
                reason: "the database of \(id) cannot continue from the log; `wolfscale status` says what can")
        }
        // The agent cannot copy a server that it does not run, so an administrator does that and then vouches for it.
        guard resolution != .awaitCopy || !configuration.database.managed else {
            throw .refused(reason: "another member may have a good database; to copy it, run `wolfscale rebuild \(id)`")
        }
        trust("because an administrator chose it")
    }

    /// Advice for the administrator if no member can be a donor; nil otherwise.
    var adviceOnDoubt: String? {
        let offline = cluster.others.filter { $0.role.hasDatabase && cluster.recentReport(of: $0.number) == nil }
        let delayed: [Member] = cluster.others.filter {
            cluster.isDelayed($0) && cluster.recentReport(of: $0.number)?.doubt == nil
        }
        var first: String =
            offline.isEmpty ? "" : "start \(offline.map(\.id).joined(separator: " or ")); if that is impossible, "
        if let donor = delayed.first {
            first += "run `wolfscale delay suspend` on \(donor.id), so that it can be copied; if that is impossible, "
        }
        switch resolution {
        case .awaitCopy, .trust: return nil
        case .ask(let number):
            let id = cluster.membership[number]?.id ?? "member \(number)"
            return first + "run `wolfscale recover --trust-database` on \(id), which may lack the latest changes"
        case .restoreBackup: return first + "restore a backup with `wolfscale restore`"
        }
    }

    private func trust(_ why: String) {
        let text =
            "this database counts as complete, \(why). Compare it with a backup, and make a new one: \(reasonToRebuild ?? "")"
        logger.critical("\(text)")
        history.record("database.trusted", text)
        database.trust()
        peers.sendReport()
    }
}
