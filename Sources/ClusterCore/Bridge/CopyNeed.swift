/// Why a site cannot catch up from the log, so that it needs the primary site's data.
public enum CopyNeed: Sendable, Hashable, CustomStringConvertible {
    /// A reload or a resynchronisation from the site of this member is in progress.
    case beingReplaced(from: String)
    /// The site has the reload marker: it was seeded, or a reload, a resynchronisation or a drill did not finish.
    case partlyLoaded
    /// The site joined with data or channels of its own.
    case notAdopted
    /// The site's data is whole, but may differ from the log in ways that no binlog shows.
    case unproven
    /// The site lacks transactions from before the log began, or from a gap in it.
    case behindBaseline(through: GTID)
    /// The log no longer has the site's next transaction.
    case logPurged(detail: String)
    /// The site lacks transactions that it wrote itself, as after a restore.
    case lostOwnWrites(detail: String)

    public var description: String {
        switch self {
        case .beingReplaced(let id): "the data of \(id)'s site is being loaded"
        case .partlyLoaded:
            "this site was seeded, or holds only a part of the other site's data. The agent completes it automatically"
        case .notAdopted:
            "this site joined with data or channels of its own. If it replicates the primary site, `wolfscale bridge "
                + "adopt` takes it over without a copy. Otherwise `wolfscale bridge reload` replaces its data"
        case .unproven: "this site must be compared with the primary site before it follows"
        case .behindBaseline(let gtid):
            "this site lacks data that the other one had before the bridge began or across a gap in its log (through "
                + "\(gtid)). If it is empty, the agent loads it now. If not, `wolfscale repair` replaces what differs"
        case .logPurged(let detail), .lostOwnWrites(let detail): detail
        }
    }
}
