import ClusterCore

/// What is known about a site before it is resynchronised. It decides which of the replaced rows are orphans.
package struct SiteResyncPlan: Codable, Sendable, Equatable {
    /// The site has at least this much of the log.
    package var held: GTIDPosition { state.position }
    /// Whether the site may have writes that are neither in the log nor in an export.
    package var mayHaveOwnWrites: Bool
    private let state: GTIDState

    package init(held: GTIDPosition, mayHaveOwnWrites: Bool) {
        state = GTIDState(held.gtids)
        self.mayHaveOwnWrites = mayHaveOwnWrites
    }

    private enum CodingKeys: String, CodingKey {
        case state = "held"
        case mayHaveOwnWrites = "may_have_own_writes"
    }
}
