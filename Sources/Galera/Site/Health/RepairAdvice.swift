/// The advice to run `wolfscale repair` for a standby site, with the step that the command will propose.
enum RepairAdvice: String {
    case resume = "resume replication"
    case exportWrite = "export that transaction, and to apply or discard it"
    case reviewOrphans = "review the writes that the primary site lacks, and to apply or discard them"
    case resync = "resynchronise that site"
    case reload = "reload that site from the primary site"

    /// - Parameter member: The `node.id` of the standby site's agent.
    func text(for member: String) -> String { "run `wolfscale repair \(member)` to \(rawValue)" }
}
