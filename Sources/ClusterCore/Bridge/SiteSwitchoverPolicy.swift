/// Decides whether and how the primary role can move between two sites of a bridge, given the health of both.
///
/// The commands and the advice in `/status` all use it, so a refused command names one that works.
/// docs/bridge/failover.md shows the decisions as a table.
public struct SiteSwitchoverPolicy: Sendable, Hashable {
    public enum PrimarySiteCondition: Sendable, Hashable {
        /// The site's writes are being captured into the log.
        case running
        /// The site is read-only and its captured writes are committed, so nothing remains to be drained.
        case closed
        /// The site is in the middle of a change of role.
        case busy(state: String)
        /// The site's agent responds, but its latest writes may never reach the log.
        case troubled(reason: String)
        /// The site's agent does not respond, or there is no leader.
        case silent
    }

    public enum TargetSiteCondition: Sendable, Hashable {
        case ready(behind: UInt64)
        case troubled(reason: String)
        case silent
    }

    public enum Decision: Sendable, Hashable {
        /// The primary site stops writes, and hands over once all of them are committed.
        case drain
        /// The primary site hands over with what its log has. Its uncaptured writes stay behind.
        case abandon
        /// The target site becomes the primary on its own, with the entries that it has received.
        case takeOver
        case refuse(reason: String)
    }

    public var source: PrimarySiteCondition
    public var target: TargetSiteCondition
    /// The `node.id` of the primary site's agent.
    public var from: String
    public var to: String

    /// How many entries the target may lag. Writes pause until it has applied them.
    public static let behindMax: UInt64 = 10_000

    public init(source: PrimarySiteCondition, target: TargetSiteCondition, from: String, to: String) {
        self.source = source
        self.target = target
        self.from = from
        self.to = to
    }

    /// The decision for `wolfscale switchover TARGET`, which must lose no write.
    public var planned: Decision {
        switch (source, target) {
        case (.silent, _):
            .refuse(
                reason:
                    "\(from) does not answer, so nobody knows what was written last at its site. Start its agent, or restore "
                    + "the link. If that site is lost, run `wolfscale failover` on \(to), which can lose unshipped writes"
            )
        case (_, .silent): .refuse(reason: "\(unreachableTarget) Nothing has to move: \(from) keeps the writes for it")
        case (.closed, .troubled(let reason)): .refuse(reason: bothTroubled(reason))
        case (_, .troubled(let reason)): .refuse(reason: unready(reason))
        case (.busy(let state), _): .refuse(reason: busy(state))
        case (.troubled(let reason), .ready):
            .refuse(
                reason:
                    "what was written last at the site of \(from) may not be in the log: \(reason). `wolfscale status` has the "
                    + "next step for that site. To move without those writes, run `wolfscale failover` on \(to)")
        case (.running, .ready(let behind)), (.closed, .ready(let behind)):
            behind > Self.behindMax ? .refuse(reason: lagging(behind)) : .drain
        }
    }

    /// The decision for `wolfscale failover`, which may lose writes where that is unavoidable.
    public var forced: Decision {
        switch (source, target) {
        case (.closed, .troubled(let reason)), (.troubled, .troubled(let reason)): .refuse(reason: bothTroubled(reason))
        case (_, .troubled(let reason)): .refuse(reason: unready(reason))
        case (_, .silent):
            .refuse(
                reason:
                    "\(unreachableTarget) If only the link between the sites is down, run `wolfscale failover` on \(to)"
            )
        case (.busy(let state), _): .refuse(reason: busy(state))
        case (.silent, .ready): .takeOver
        case (.running, .ready), (.closed, .ready):
            .refuse(
                reason: "the site of \(from) works, so nothing has to be lost: run `wolfscale switchover \(to)`")
        // The primary site's agent still has the whole log, so the target can catch up first.
        case (.troubled, .ready(let behind)): behind > Self.behindMax ? .refuse(reason: lagging(behind)) : .abandon
        }
    }

    private var unreachableTarget: String {
        "\(to) does not answer, so it cannot take over. Start its agent, or restore the link."
    }

    private func busy(_ state: String) -> String { "the site of \(from) is \(state) just now; try again in a moment" }

    private func unready(_ reason: String) -> String { "the site of \(to) cannot take the writes: \(reason)" }

    private func bothTroubled(_ reason: String) -> String {
        "\(unready(reason)). If neither site can be repaired, stop the agent of the site that you give up, and run "
            + "`wolfscale failover` at the other"
    }

    private func lagging(_ behind: UInt64) -> String {
        "\(to) is \(behind) entries behind; wait until `wolfscale status` shows that it has caught up"
    }
}
