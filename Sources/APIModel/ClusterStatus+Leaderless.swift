/// Distinguishes the reasons for which a cluster has no leader.
extension ClusterStatus {
    /// Whether so many voters have lost their data that no leader can be elected.
    var hasLostMajority: Bool { members.contains { $0.condition?.code == .majorityLost } }

    /// Whether this member reaches no other, so that the others may have a leader.
    var mayBeCutOff: Bool {
        members.count > 2 && members.count { $0.state != .offline || $0.condition?.code == .memberEmpty } == 1
    }
}
