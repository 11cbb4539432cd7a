import MariaDBClient
import Platform
import Probes

/// Maintains what a server needs besides the settings of its role: the agent's account, and the leader's plugins.
/// A failure here does not mean that the server is down.
@NodeLoop
final class ServerUpkeep {
    private let database: LocalDatabase
    /// The libraries of the plugins that the server has loaded.
    private(set) var plugins: [String] = []
    /// Of a primary: the events that somebody switched off. Replicas cannot tell them from the others.
    var disabledEvents: [String]?
    /// The leader's; followers load what they lack, since plugins are not replicated.
    var leadersPlugins: [String] = []
    /// The plugins that failed to load. They are not tried again.
    private var refusedPlugins: Set<String> = []
    /// Whether the last maintenance pass completed. If not, it may have been blocked by a waiting commit.
    var hasCompleted = true

    init(_ database: LocalDatabase) { self.database = database }

    var wantedPlugins: [String] { leadersPlugins.filter { !refusedPlugins.contains($0) } }

    func record(_ outcome: Outcome, _ role: DatabaseRules.ServerRole?) {
        hasCompleted = outcome.isComplete
        plugins = outcome.plugins
        disabledEvents = role == .primary ? outcome.disabledEvents : nil
        refusedPlugins.formUnion(outcome.refused)
        for warning in outcome.warnings { database.warnOnce(warning) }
    }

    /// The result of one maintenance pass, which the initializer runs on the given session.
    struct Outcome {
        var plugins: [String] = []
        var refused: [String] = []
        var disabledEvents: [String]?
        var warnings: [String] = []
        var isComplete = false

        init(_ account: AgentAccount?, loading wanted: [String], _ session: SQLSession) {
            do throws(SQLError) {
                // Somebody may have locked one of these tables. That is no reason to take the server for dead.
                try session.query("SET SESSION lock_wait_timeout = 1")
                try account?.restore(session)
                plugins = try DatabaseProbe.plugins(session)
                disabledEvents = try DatabaseControl.disabledEvents(session)
                isComplete = true
            } catch {
                warnings.append("cannot look after the agent's account and the plugins: \(error)")
                return
            }
            for library in wanted where !plugins.contains(library) {
                do throws(SQLError) { try DatabaseProbe.install(library, session) } catch {
                    // Somebody has locked the table of plugins for a moment.
                    if error.errno == ServerErrno.lockWaitTimeout { continue }
                    refused.append(library)
                    warnings.append(
                        "cannot load the plugin \(library), which the leader has: \(error.message). Install its package on this host"
                    )
                }
            }
        }
    }

}
