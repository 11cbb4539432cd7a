import APIModel
import ArgumentParser
import ClusterCore
import Config
import Foundation
import MariaDBServer
import Platform

struct SQLCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "sql", abstract: "Open the MariaDB client as an administrator of this host's managed server.",
        discussion: """
            It logs in with the agent's account, so it works without root, as in a container. Run it on the leader. \
            Options after -- go to the client: wolfscale sql -- -e 'CREATE DATABASE shop'
            """)

    @OptionGroup var options: ConfigFileOption
    @Flag(help: "Connect although this host does not lead. Do not write then: it would make the database diverge.")
    var local = false
    @Argument(parsing: .postTerminator, help: "Options for the mariadb client.") var clientOptions: [String] = []

    func run() async throws {
        let configuration = try options.load()
        guard configuration.node.role.hasDatabase else {
            throw CLIError("a witness has no database; run this on the leader")
        }
        guard configuration.database.managed else {
            let server = configuration.capabilities.discoversServers ? "the Galera nodes" : "this server"
            throw CLIError("the agent does not run \(server); connect with `mariadb` and an account of your own")
        }
        let paths = MariaDBPaths(dataDirectory: configuration.node.dataDirectory)
        guard let account = AgentAccount.existing(paths) else {
            throw CLIError("cannot read the agent's login in \(paths.run); start the agent, and run this as its user")
        }
        guard let client = MariaDBExecutable.find("mariadb") else {
            throw CLIError("the program mariadb is missing; install the package mariadb-client")
        }
        if !local { try await requireLeader(configuration) }
        // The environment keeps the password out of the process list.
        setenv("MYSQL_PWD", account.password, 1)
        // The client would inherit this worker thread's blocked signals, and ignore Ctrl-C.
        var signals = sigset_t()
        sigemptyset(&signals)
        pthread_sigmask(SIG_SETMASK, &signals, nil)
        // A leader that steps down ends all sessions. A client that reconnected would then write on a follower.
        let login = ["--no-defaults", "--skip-reconnect", "--socket=\(paths.socket)", "--user=\(AgentAccount.name)"]
        execv(
            client, ([client] + login + ["--default-character-set=utf8mb4"] + clientOptions).map { strdup($0) } + [nil])
        throw CLIError(
            """
            cannot run \(client): \(String(cString: strerror(errno))). Check that the MariaDB client is installed \
            and executable
            """)
    }

    /// An administrator's writes ignore `read_only`.
    private func requireLeader(_ configuration: Configuration) async throws {
        let leader = try await LocalAgentClient(configuration).cluster().leaderID
        guard leader != configuration.node.id else { return }
        let problem = leader.map { "\($0) leads, so run this there" } ?? "the cluster has no leader"
        throw CLIError("\(problem). To only read on this host, add --local")
    }
}
