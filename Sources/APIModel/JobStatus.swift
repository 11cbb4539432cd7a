/// One run of a long job, as members report it to each other for the web console.
public struct JobStatus: Sendable, Hashable, Codable {
    public enum State: String, Sendable, Hashable, Codable {
        case running, finished, failed
        /// The job ended without a result, for example because its agent stopped.
        case interrupted
    }

    /// `reload`, `resync`, `adoption`, `drill`, `verify` or `backup`. It is text, so that a release can add others.
    public var kind: String
    /// Tells the runs of one kind apart. An adoption has none, and a backup only once it is complete.
    public var id: String?
    /// The `node.id` of the member that runs the job.
    public var member: String = ""
    public var state: State
    /// The current step, the result, or the reason for the failure.
    public var detail: String
    /// RFC 3339, UTC. A job that was never seen running may have only one of these times.
    public var startedAt: String?
    public var finishedAt: String?
    /// How much of the current step is done; nil if that is unknown.
    public var percent: Int?
    public var secondsLeft: Int?

    enum CodingKeys: String, CodingKey {
        case kind, id, member, state, detail, percent
        case startedAt = "started_at"
        case finishedAt = "finished_at"
        case secondsLeft = "seconds_left"
    }

    public init(kind: String, id: String?, state: State, detail: String) {
        self.kind = kind
        self.id = id
        self.state = state
        self.detail = String(detail.prefix(300))
    }
}
