/// What is known about a primary site whose nodes have all crashed, and what follows from it. (Decision 58)
///
/// The optional facts cost queries, and some are valid only at a fenced site. So each is nil until ``nextStep`` asks
/// for it. A fact never changes once it is set.
struct CrashRecoveryFacts: Equatable, Sendable {
    /// The result of comparing the log's last transactions with the node's rows.
    enum RowCheck: Equatable, Sendable {
        /// The rows match the position that InnoDB recovered.
        case confirmed
        /// The rows do not match that position, and show no other one.
        case unconfirmed
        /// The rows lack transactions that the position includes.
        ///
        /// - Parameter hasStayedFenced: Whether every node has been read-only since it started.
        case moreLost(hasStayedFenced: Bool)
        /// The rows leave no position from which to replay, as after a restore of an old backup.
        case noReplayStart
    }

    /// Whether the node got lost transactions by IST, from a bootstrapped node that has left since.
    enum IST: Equatable, Sendable {
        case notFound
        case found(lacksOwnTransactions: Bool)
    }

    /// Whether applications have written since the node started.
    var hasNewWrites: Bool
    var hasWritableNode: Bool
    /// Whether the log has transactions of this site beyond the position that InnoDB recovered.
    var lacksOwnTransactions: Bool
    /// Whether the log has transactions of other sites beyond the node's GTID position.
    var lacksReplicatedTransactions: Bool
    var needsRowCheck: Bool
    /// Why the binlogs and settings cannot prove that the site equals the log, even after a replay.
    var unprovenReason: String?

    var ist: IST?
    var rowCheck: RowCheck?
    /// Whether the rows lack the site's last write since its promotion, although the position includes it.
    var lacksLastWrite: Bool?
    /// Whether ``CrashRecoveryStep/prepareRepair(distrustsRecentWrites:fences:)`` is done.
    var isPrepared: Bool = false
    /// Whether a replay would overwrite nothing that was written since the crash.
    var isReplaySafe: Bool?
    /// Whether every member of the Galera cluster has answered.
    var hasAllMembers: Bool = false

    static let bootstrappedNodeMissing: String =
        "after a crash of all its nodes, the bootstrapped node left before the agent could check it"
    static let rowsUnconfirmed: String =
        "after a crash of all its nodes, its rows do not confirm the position that InnoDB recovered"
    static let writtenBeforeRecovery: String = "after a crash of all its nodes, somebody wrote before it was recovered"

    /// The fact to find out next, or the outcome.
    var nextStep: CrashRecoveryStep {
        var loss: Loss = Loss(lacksOwnTransactions: lacksOwnTransactions, unprovenReason: unprovenReason)
        if hasNewWrites, ist == nil { return .searchForIST }
        if hasNewWrites, case .found(let lacksOwn)? = ist {
            loss.correctForIST(lacksOwnTransactions: lacksOwn)
        } else if needsRowCheck {
            switch rowCheck {
            case nil: return .checkRows
            case .confirmed: break
            case .noReplayStart: return .refuse(isLossUnbounded: true)
            case .unconfirmed: loss.cannotProve(Self.rowsUnconfirmed)
            case .moreLost(let hasStayedFenced):
                loss.cannotProve(Self.rowsUnconfirmed)
                loss.lacksOwnTransactions = true
                // An application may have removed those rows since, as the consumer of a queue does.
                loss.isUncertain = hasNewWrites && !hasStayedFenced
            }
        }
        if lacksReplicatedTransactions {
            guard let lacksLastWrite else { return .checkLastWrite }
            if lacksLastWrite { return .refuse(isLossUnbounded: true) }
        }
        let isProven: Bool = loss.unprovenReason == nil
        if isProven, isComplete(loss), hasNewWrites || hasWritableNode { return .resumeCapture }
        guard isPrepared else {
            return .prepareRepair(distrustsRecentWrites: !isProven, fences: isProven || !isComplete(loss))
        }
        return repairStep(for: loss)
    }

    private func repairStep(for found: Loss) -> CrashRecoveryStep {
        var loss: Loss = found
        if hasNewWrites { loss.cannotProve(Self.writtenBeforeRecovery) }
        if isComplete(loss) { return .repair(.renumber(unprovenReason: loss.unprovenReason)) }
        if !loss.isUncertain {
            guard let isReplaySafe else { return .checkReplay }
            if isReplaySafe { return .repair(.replay(unprovenReason: loss.unprovenReason)) }
        }
        // An IST leaves no trace in the GTID state if it repeats the GTIDs with which the binlog already ended.
        if !hasNewWrites {
            switch ist {
            case nil: return .searchForIST
            case .notFound: break
            case .found(let lacksOwn):
                loss.correctForIST(lacksOwnTransactions: lacksOwn)
                let reason: String? = loss.unprovenReason
                return .repair(isComplete(loss) ? .renumber(unprovenReason: reason) : .replay(unprovenReason: reason))
            }
        }
        // A member that has not answered yet may be the bootstrapped node, whose position allows a replay.
        guard hasAllMembers else { return .requireAllMembers }
        return lacksReplicatedTransactions ? .refuse(isLossUnbounded: false) : .repair(.export)
    }

    private func isComplete(_ loss: Loss) -> Bool { !loss.lacksOwnTransactions && !lacksReplicatedTransactions }

    /// What the site has lost of its own transactions, according to the facts that were considered so far.
    private struct Loss {
        var lacksOwnTransactions: Bool
        var unprovenReason: String?
        /// Whether the missing rows may have been deleted on purpose.
        var isUncertain: Bool = false

        /// The first reason is the one that is reported.
        mutating func cannotProve(_ reason: String) { unprovenReason = unprovenReason ?? reason }

        mutating func correctForIST(lacksOwnTransactions: Bool) {
            self.lacksOwnTransactions = lacksOwnTransactions
            cannotProve(CrashRecoveryFacts.bootstrappedNodeMissing)
        }
    }
}

/// What ``PrimaryCrashRecovery`` does next. The last three cases end the recovery; each of the others adds a fact.
enum CrashRecoveryStep: Equatable, Sendable {
    /// Each repair also moves the site's GTIDs past the log's. A site that ends unproven makes the others resynchronise.
    enum Repair: Equatable, Sendable {
        /// The site has all transactions of the log.
        case renumber(unprovenReason: String?)
        /// The site applies the transactions that it has lost.
        case replay(unprovenReason: String?)
        /// The lost transactions are exported as orphans, and the site is unproven.
        case export
    }

    case searchForIST
    case checkRows
    case checkLastWrite
    /// - Parameter distrustsRecentWrites: Whether to record that the site may lack its latest logged transactions.
    case prepareRepair(distrustsRecentWrites: Bool, fences: Bool)
    case checkReplay
    case requireAllMembers

    /// The crash has lost nothing, and the site is already in use.
    case resumeCapture
    case repair(Repair)
    /// The log cannot bring the site back.
    ///
    /// - Parameter isLossUnbounded: Whether the site may lack any of its own transactions in the log.
    case refuse(isLossUnbounded: Bool)
}
