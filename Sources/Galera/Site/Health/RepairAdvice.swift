/// The advice to run `wolfscale repair`, with the step that the command will propose.
enum RepairAdvice: String {
    case resume = "resume replication"
    case exportWrite = "export that transaction, and to apply or discard it"
    case reviewOrphans = "review the writes that the primary site lacks, and to apply or discard them"
    case resync = "resynchronise that site"
    case reload = "reload that site from the primary site"
    case adopt = "adopt that site, or to give it the primary site's data"

    /// - Parameter member: The `node.id` of the site's agent.
    func text(for member: String) -> String { "run `wolfscale repair \(member)` to \(rawValue)" }
}
