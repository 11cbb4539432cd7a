import MariaDBClient

/// Compares a server's settings with what the agent needs; `wolfscale validate` prints the outcome.
public enum RequirementCheck {
    /// Asks the server. Blocks: call it from a runner's thread.
    /// - Returns: all requirements, met or not, in a fixed order.
    public static func run(_ session: SQLSession) throws(SQLError) -> [Requirement] {
        let variables = try DatabaseProbe.variables(session, RequirementProfile.settings.map(\.variable))
        let version = try session.query("SELECT @@version").scalar ?? ""
        return [versionRequirement(version)]
            + RequirementProfile.settings.map { setting in
                let found = variables[setting.variable]
                return Requirement(
                    variable: setting.variable, wanted: setting.wanted, found: found, weight: setting.weight,
                    reason: setting.reason, remedy: remedy(setting), isMet: isMet(setting, found))
            }
    }

    private static func remedy(_ setting: RequirementProfile.Setting) -> String {
        // log_bin takes a file name; ON would name the files "ON".
        setting.variable == "log_bin" ? "log_bin = binlog" : "\(setting.variable) = \(setting.wanted)"
    }

    private static func isMet(_ setting: RequirementProfile.Setting, _ found: String?) -> Bool {
        guard let found = found?.uppercased() else { return setting.isOptional }
        return found == setting.wanted || setting.alsoGood.contains(found)
    }

    private static func versionRequirement(_ text: String) -> Requirement {
        let wanted = "10.6.19, 10.11.9, 11.4.3 or later in its series"
        return Requirement(
            variable: "version", wanted: wanted, found: text, weight: .required,
            reason: "after a crash, earlier releases keep writes that never had a majority",
            remedy: "install MariaDB \(wanted)", isMet: ServerVersion(text)?.truncatesUnacknowledgedTail ?? false)
    }
}
