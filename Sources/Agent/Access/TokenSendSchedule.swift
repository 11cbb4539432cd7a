import ClusterCore

/// When to send the API tokens to a member whose list differs. A message is lost if that member restarts, so the first retry comes soon.
/// Later ones back off, because a member that cannot write its file never catches up.
struct TokenSendSchedule {
    private static let delayMin = Duration.seconds(1)
    private static let delayMax = Duration.seconds(15)

    private var last: (own: String, theirs: String, at: Instant)?
    private var retryDelay = delayMin

    /// Whether to send now. If so, the list counts as sent.
    ///
    /// - Parameters:
    ///   - own: The fingerprint of this member's list.
    ///   - theirs: The fingerprint that the other member reports.
    mutating func claim(own: String, theirs: String, now: Instant) -> Bool {
        if let last {
            let isRetry = last.own == own && last.theirs == theirs
            guard now.duration(since: last.at) >= (isRetry ? retryDelay : Self.delayMin) else { return false }
            retryDelay = isRetry ? min(retryDelay * 2, Self.delayMax) : Self.delayMin
        }
        last = (own, theirs, now)
        return true
    }
}
