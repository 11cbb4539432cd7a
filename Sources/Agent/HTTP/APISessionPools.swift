import AccessControl
import Config
import MariaDBClient
import Platform
import Reconciler
import Replication

/// The HTTP API's sessions at the local database. On a bridge, they move with the Galera node in use.
@NodeLoop
final class APISessionPools {
    /// Writes and reads have separate pools, so that slow queries do not delay writes.
    struct Pair {
        let login: SQLConfiguration
        let writes: SQLPool
        let queries: SQLPool
    }

    private let backend: any DatabaseLoginSource
    /// The login that `[database]` describes.
    private let configured: SQLConfiguration
    private var latest: Pair?

    init(_ backend: any DatabaseLoginSource) throws {
        self.backend = backend
        let configuration = backend.configuration
        configured = SQLConfiguration(
            address: configuration.sqlAddress, user: configuration.database.user,
            password: try configuration.databasePassword(), database: configuration.database.database)
    }

    /// The agent's own login at the server in use.
    var administration: SQLConfiguration? { backend.administration }

    /// The pools for the server in use. Those for an earlier server close when their last request has ended.
    func current(mayCreateAccount: Bool) async throws -> Pair {
        let login = try await backend.apiLogin(mayCreateAccount: mayCreateAccount) ?? configured
        if let latest, latest.login == login { return latest }
        let configuration = backend.configuration
        let pair = Pair(
            login: login,
            writes: SQLPool(
                configuration.writing(login).trackingLastGTID(), size: configuration.database.poolSize,
                deadline: .milliseconds(configuration.api.writeTimeoutMs), name: "writes"),
            queries: SQLPool(
                configuration.querying(login), size: configuration.database.poolSize,
                deadline: .milliseconds(configuration.api.queryTimeoutMs), name: "queries"))
        latest = pair
        return pair
    }
}
