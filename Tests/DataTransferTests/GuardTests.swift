import DataTransfer
import LabSupport
import MariaDBClient
import Testing

@Suite struct GuardTests {
    @Test func aSnapshotEndsWhenDDLHasWaitedForItButNotWhileItIsOnlyIdle() async throws {
        try await MariaDBServer.withServer(id: 1) { server in
            try await MariaDBServer.withServer(id: 2) { quiet in
                let idle: ConsistentReadSession = try await Self.snapshotOfATable(at: quiet)
                defer { idle.close() }
                let blocking: ConsistentReadSession = try await Self.snapshotOfATable(at: server)
                defer { blocking.close() }

                try await withSession(server.login()) { session throws(SQLError) in
                    _ = try session.query("SET STATEMENT lock_wait_timeout = 60 FOR ALTER TABLE d.t ADD x INT")
                }

                let failure: SQLError? = await error { try await blocking.read { _ in } }
                #expect(failure?.kind == .lost)
                try await idle.read { _ in }
            }
        }
    }

    @Test func passwordValidationIsStrictAgainAfterAFailureAndAfterALostSession() async throws {
        try await MariaDBServer.withServer(id: 1) { server in
            let login: SQLConfiguration = server.login()
            let isStrict: SQL = "SELECT @@GLOBAL.strict_password_validation"
            let afterFailure: String? = try await withSession(login) { session throws(SQLError) in
                try session.query("SET SESSION sql_mode = ORACLE")
                let steps: [SQL] = PasswordValidation.suspended(for: "DROP USER nobody")
                let failure: SQLError? = #expect(throws: SQLError.self) {
                    for step in steps { try session.query(step) }
                }
                #expect(failure?.errno == 1396)
                return try session.query(isStrict).scalar
            }
            #expect(afterFailure == "1")

            try await withSession(login) { observer throws(SQLError) in
                let lost: SQLSession = try SQLSession(login)
                try observer.query("DO GET_LOCK('step', 0)")
                OneShotThread("lost") {
                    for step in PasswordValidation.suspended(for: "DO GET_LOCK('step', 600)") { try lost.query(step) }
                }
                #expect(throws: Never.self) {
                    try Lab.eventually("validation is suspended") { try observer.query(isStrict).scalar == "0" }
                    lost.interrupt()
                    try observer.query("DO RELEASE_LOCK('step')")
                    try Lab.eventually("validation is strict") { try observer.query(isStrict).scalar == "1" }
                }
            }
        }
    }

    private static func snapshotOfATable(at server: MariaDBServer) async throws -> ConsistentReadSession {
        try await withSession(server.login()) { session throws(SQLError) in
            try session.query("CREATE DATABASE d")
            try session.query("CREATE TABLE d.t (id INT PRIMARY KEY)")
        }
        let snapshot: ConsistentReadSession = try await ConsistentReadSession(server.login())
        try await snapshot.read { session throws(SQLError) in _ = try session.query("SELECT * FROM d.t") }
        return snapshot
    }
}
