/// The release number that `wolfscale --version` and `GET /status` report.
package enum AgentVersion {
    package static let text = "0.1.0"
    /// The path of the running executable, for commands that start an agent.
    package static let executable = "/proc/self/exe"
}
