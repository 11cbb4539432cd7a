/// Why a member's role cannot be changed.
public struct RoleChangeRefusal: Error, Hashable, Sendable {
    public let reason: String
}

extension Member {
    /// The same member with another role. A voter loses its vote at once; a learner gets one when it has caught up.
    public func changing(to role: Role) throws(RoleChangeRefusal) -> Member {
        guard self.role != .witness, promoteTo != .witness, role != .witness else {
            throw RoleChangeRefusal(
                reason: "a witness has no database: remove the host, and let it join again with an empty data_dir")
        }
        var changed = self
        changed.promoteTo = nil
        switch role {
        case .voter: if self.role != .voter { changed.promoteTo = .voter }
        case .learner, .witness: changed.role = .learner
        }
        return changed
    }
}
