import MariaDBClient
import Probes

/// What a server needs besides the settings of its role: the agent's account, and the leader's plugins. A failure here says nothing about whether
/// the server lives.
struct Upkeep {
    var plugins: [String] = []
    var refused: [String] = []
    var disabledEvents: [String]?
    var complaints: [String] = []
    var isComplete = false

    init(_ server: (any DatabaseServer)?, loading wanted: [String], _ session: SQLSession) {
        do throws(SQLError) {
            // Somebody may have locked one of these tables. That is no reason to take the server for dead.
            try session.query("SET SESSION lock_wait_timeout = 1")
            try server?.keepAccount(session)
            plugins = try DatabaseProbe.plugins(session)
            disabledEvents = try DatabaseControl.disabledEvents(session)
            isComplete = true
        } catch {
            complaints.append("cannot look after the agent's account and the plugins: \(error)")
            return
        }
        for library in wanted where !plugins.contains(library) {
            do throws(SQLError) { try DatabaseProbe.install(library, session) } catch {
                // Somebody has locked the table of plugins for a moment.
                if error.errno == 1205 { continue }
                refused.append(library)
                complaints.append(
                    "cannot load the plugin \(library), which the leader has: \(error.message). Install its package on this host"
                )
            }
        }
    }
}
