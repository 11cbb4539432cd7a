import APIModel
import Config
import Jobs
import Logging
import MariaDBClient
import Platform
import Replication

/// Repeats the ``ApplicationPasswordCheck`` while a managed server is a primary or a replica.
@NodeLoop
final class ApplicationPasswordMonitor: UsesLocalDatabase {
    let database: LocalDatabase
    private(set) var problem: Problem?
    private lazy var job: Job = jobs.makeJob("password check", backoff: .fixed(Self.interval))

    private static let interval: Duration = .seconds(10)
    /// Shorter, so that an administrator sees soon that a remedy has worked.
    private static let intervalDuringProblem: Duration = .seconds(1)

    init(_ database: LocalDatabase) { self.database = database }

    func checkIfDue() {
        // A delayed member has the accounts of the past.
        guard configuration.database.managed, !applyDelay.isInForce else { return problem = nil }
        guard database.serverRole != nil else { return }
        job.startIfDue { [self] in
            var login: SQLConfiguration = server.administration
            login.readTimeout = .seconds(10)
            problem = try await BlockingThread.run("password-check") { [configuration, login] in
                let session: SQLSession = try SQLSession(login)
                defer { session.close() }
                return try ApplicationPasswordCheck.problem(configuration, session)
            }
            job.postpone(by: problem == nil ? Self.interval : Self.intervalDuringProblem)
        } onFailure: { [self] error in
            logger.debug("cannot check the application's password", metadata: ["error": "\(error)"])
        }
    }
}
