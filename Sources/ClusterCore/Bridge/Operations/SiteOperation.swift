/// A long operation that has a site to itself, and how far it has come.
public enum SiteOperation: Sendable, Hashable {
    /// How far a reload or a resynchronisation has come.
    public enum TransferPhase: Sendable, Hashable, CaseIterable {
        /// No row has changed, and the site could follow without the operation.
        case optional
        /// No row has changed, but the site cannot follow until the operation has finished.
        case required
        /// The site may hold a mix of its old rows and the primary site's.
        case writing
    }

    public enum DrillPhase: Sendable, Hashable, CaseIterable {
        /// The site is being saved, or is writable for test clients.
        case testing
        case discarding
        /// The last attempt to discard the test data has failed.
        case stuck
        /// The test data is gone. The site catches up, or is compared with the primary site.
        case finishing
    }

    case reload(TransferPhase)
    case resync(TransferPhase)
    case adoption
    case drill(DrillPhase)

    /// The operation's name in messages, with its article.
    public var name: String {
        switch self {
        case .reload: "a reload"
        case .resync: "a resynchronisation"
        case .adoption: "an adoption"
        case .drill: "a drill"
        }
    }
}

/// What an administrator, or another part of the agent, wants to do to a site.
public enum SiteRequest: Sendable, Hashable, CaseIterable {
    case reload
    case resync
    case adopt
    case startDrill
    /// `wolfscale bridge cancel`.
    case cancel
    /// `wolfscale switchover --force`, with this site as its target.
    case takeOver
    /// `wolfscale bridge retry` without `--accept-orphans`.
    case retry
    /// Accepting or undoing the site's own writes.
    case resolveOrphans
    /// `wolfscale bridge disable` or `enable`.
    case changeNodeService
    /// `wolfscale delay hold` or `forward`.
    case hold
    /// The primary site's `wolfscale verify` reads this site's rows, or repairs them.
    case compare
    case backUp

}

/// An operation that the agent starts without a command.
public enum AutomaticOperation: Sendable, Hashable, CaseIterable {
    /// Continues the resynchronisation that a restart of the agent has interrupted.
    case resumeResync
    case resync
    /// Loads a site that is empty or partly loaded, and so has nothing to lose.
    case load
    /// Loads a Galera cluster that stands in the place of a destroyed one.
    case loadRebuiltSite
    /// Adopts a new site if that needs no change to any channel.
    case adopt
}

/// Why a standby site's table is not compared or repaired without a command.
public enum AutomaticRepairObstacle: Sendable, Hashable, CaseIterable {
    case paused
    case delayed
    /// The site has an operation in progress, such as a drill, or does not replicate soundly.
    case siteIsBusy
    /// No other site takes writes with data that is proven to match the log.
    case noProvenPrimary
    case nodeIsNotSynced
}
