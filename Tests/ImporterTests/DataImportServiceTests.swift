import APIModel
import ControlPlaneSupport
import LabSupport
import MariaDBClient
import Platform
import Reconciler
import Testing

@testable import Importer

@Suite(.timeLimit(.minutes(2))) struct DataImportServiceTests {
    @Test func aNewLeaderReportsTheImportWhileItsJobIsStillReadingIt() async throws {
        try await MariaDBServer.withServer(id: 1, options: []) { server in
            let login = server.login()
            let source = ImportSourceServer(
                host: "old", port: 3306, user: "root", usesTLS: false, scope: .init(databases: nil), sealedPassword: "")
            try ImportStateTable.save(
                .init(record: ImportJobRecord(phase: .finished, source: source)), SQLSession(login))
            try await TestCluster.with(TestCluster.voters(1)) { cluster in
                let service = DataImportService(try await cluster.startServers().environment, LeaderDatabase(login))
                service.run()
                let status = try await service.answer(ImportRequest(.status))
                #expect(status.phase == .finished && status.from == "old:3306")
            }
        }
    }
}

@NodeLoop private final class LeaderDatabase: ImportCapableDatabase {
    let isPrimary = true
    let login: SQLConfiguration
    let runner: SQLRunner?

    init(_ login: SQLConfiguration) { (self.login, runner) = (login, SQLRunner(login, deadline: .seconds(60))) }
}
