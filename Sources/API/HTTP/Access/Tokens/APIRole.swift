/// What the bearer of a token may do; each role includes the ones before it.
public enum APIRole: String, Sendable, Hashable, Codable, CaseIterable, Comparable {
    /// May read status and metrics, but no table rows.
    case monitor
    /// May also query table rows.
    case read
    /// May also insert, update, delete, run DDL and generate IDs.
    case write
    /// May also change the membership, switch over and otherwise administer the cluster.
    case admin

    private var rank: Int {
        switch self {
        case .monitor: 0
        case .read: 1
        case .write: 2
        case .admin: 3
        }
    }

    public static func < (a: APIRole, b: APIRole) -> Bool { a.rank < b.rank }
}
