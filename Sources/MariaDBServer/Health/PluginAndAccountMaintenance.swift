import MariaDBClient
import Platform
import Probes

/// Maintains what a server needs besides the settings of its role: the agent's account, and the leader's plugins.
/// A failure here does not mean that the server is down.
@NodeLoop
final class PluginAndAccountMaintenance {
    private let database: LocalDatabase
    /// The libraries of the plugins that the server has loaded.
    private(set) var plugins: [String] = []
    /// The scheduled events that are disabled on the primary. Nil on a replica, where all events look disabled.
    var disabledEvents: [String]?
    /// The leader's plugin libraries. A follower loads those that it lacks, since plugins are not replicated.
    var leadersPlugins: [String] = []
    /// The plugins that failed to load. They are not tried again.
    private var refusedPlugins: Set<String> = []
    /// Whether the last maintenance pass completed. If not, it may have been blocked by a waiting commit.
    var hasCompleted = true

    init(_ database: LocalDatabase) { self.database = database }

    var wantedPlugins: [String] { leadersPlugins.filter { !refusedPlugins.contains($0) } }

    func record(_ outcome: MaintenanceResult, _ role: ServerRoleRequirements.ServerRole?) {
        hasCompleted = outcome.isComplete
        plugins = outcome.plugins
        disabledEvents = role == .primary ? outcome.disabledEvents : nil
        refusedPlugins.formUnion(outcome.refused)
        for warning in outcome.warnings { database.warnOnce(warning) }
    }

    /// The result of one maintenance pass, which the initializer runs on the given session.
    struct MaintenanceResult {
        var plugins: [String] = []
        var refused: [String] = []
        var disabledEvents: [String]?
        var warnings: [String] = []
        var isComplete = false

        init(_ account: AgentAccount?, loading wanted: [String], _ session: SQLSession) {
            do throws(SQLError) {
                // A client may have locked a system table. Fail quickly, so that the server is not mistaken for hung.
                try session.query("SET SESSION lock_wait_timeout = 1")
                try account?.restore(session)
                plugins = try DatabaseProbe.plugins(session)
                disabledEvents = try DatabaseControl.disabledEvents(session)
                isComplete = true
            } catch {
                warnings.append("cannot maintain the agent's account and the plugins: \(error)")
                return
            }
            for library in wanted where !plugins.contains(library) {
                do throws(SQLError) { try DatabaseProbe.install(library, session) } catch {
                    // A lock on `mysql.plugin` is temporary, so the next poll tries again.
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
