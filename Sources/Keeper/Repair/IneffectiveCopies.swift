/// Copies that did not help. Then the files are not the cause, and another copy would only cost the members that are copied.
package struct IneffectiveCopies: Sendable {
    /// That never came to follow the log.
    private var count = 0
    private static let countMax = 2
    /// After which the same problem came back soon.
    private var problem = ""
    private var returns = 0
    private var copiedAt: ContinuousClock.Instant?
    private static let returnsMax = 3
    private static let soon = Duration.seconds(120)

    /// That arrived whole, and could not be made into a data directory.
    private var unusable = (count: 0, reason: "")
    private static let unusableMax = 3

    init() {}

    mutating func couldNotPrepare(_ reason: String) { unusable = (unusable.count + 1, reason) }

    /// - Parameter reason: why the database was replaced.
    mutating func replaced(because reason: String = "", at now: ContinuousClock.Instant = .now) {
        count += 1
        // Positions and times differ from one time to the next.
        let problem = reason.filter { !$0.isNumber }
        let isSame = problem == self.problem && copiedAt.map { now - $0 < Self.soon } ?? false
        (self.problem, returns, copiedAt) = (problem, isSame ? returns + 1 : 1, now)
    }

    package mutating func follows() { (count, unusable.count) = (0, 0) }

    /// Why no further copy is made for that reason, unless an administrator asks for it.
    func obstacle(for reason: String = "", at now: ContinuousClock.Instant = .now) -> String? {
        if count >= Self.countMax {
            return "\(count) copies of other members' databases did not work here either. Read mariadbd.err and check "
                + "database.server_options, then run `wolfscale rebuild NODE`"
        }
        if unusable.count >= Self.unusableMax {
            return "\(unusable.count) copies could not be prepared on this host (\(unusable.reason)). Correct that, "
                + "then run `wolfscale rebuild NODE`"
        }
        if returns >= Self.returnsMax, reason.filter({ !$0.isNumber }) == problem {
            return
                "\(returns) copies have not ended this problem, so the other members may have it, too. Correct what the message "
                + "names at the leader, then run `wolfscale rebuild NODE`"
        }
        return nil
    }
}
