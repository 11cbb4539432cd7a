import ClusterCore

/// Who makes the backups: one member at a time. The leader decides, and chooses the same one for as long as it can.
enum BackupAssignment {
    struct Candidate: Sendable, Equatable {
        var number: NodeNumber
        /// Copying a leader costs its clients something.
        var isPrimary: Bool

        init(number: NodeNumber, isPrimary: Bool) {
            self.number = number
            self.isPrimary = isPrimary
        }
    }

    /// - Parameters:
    ///   - candidates: Members that have a destination and a database that does its job.
    ///   - current: Who makes them now, unless that member has been missing among the candidates for long.
    static func choose(_ candidates: [Candidate], current: NodeNumber?) -> NodeNumber? {
        // A copy may take hours, and is not given up because of a moment.
        if let current, !candidates.contains(where: { $0.number == current }) { return current }
        let followers = candidates.filter { !$0.isPrimary }
        let best = followers.isEmpty ? candidates : followers
        if let current, best.contains(where: { $0.number == current }) { return current }
        return best.map(\.number).min()
    }
}
