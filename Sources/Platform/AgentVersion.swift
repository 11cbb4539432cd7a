/// The release, as `wolfscale --version` and `GET /status` say it.
package enum AgentVersion {
    package static let text = "0.1.0"
    /// This program, for commands that start an agent.
    package static let executable = "/proc/self/exe"
}
