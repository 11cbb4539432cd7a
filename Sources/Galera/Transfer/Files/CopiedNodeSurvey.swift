import ClusterCore
import DataTransfer
import MariaDBClient
import Platform
import Probes
import Replication
import ServerSettings

/// What is read from a Galera node before it is copied for a backup or a seed.
struct CopiedNodeSurvey: Sendable {
    let settings: SiteServerSettings
    /// An estimate of the copy's size before compression.
    let dataBytes: UInt64
    /// Messages about rows that the copy may lack.
    let notes: [String]

    private static let listedMax: Int = 10

    /// Blocks.
    fileprivate init(_ server: SQLConfiguration, isPhysical: Bool, baseline: GTIDState) throws(SQLError) {
        var login: SQLConfiguration = server
        login.initStatements.append(DataCopySessionSettings.statement)
        let session: SQLSession = try SQLSession(login)
        defer { session.close() }
        settings = try SiteServerSettings(of: session, isPhysical: isPhysical, baseline: baseline)
        // A physical copy includes free pages and the undo log.
        let size: SQL =
            isPhysical
            ? "SELECT SUM(FILE_SIZE) FROM information_schema.INNODB_SYS_TABLESPACES WHERE NAME <> 'innodb_temporary'"
            : "SELECT SUM(DATA_LENGTH + INDEX_LENGTH) FROM information_schema.TABLES"
        dataBytes = try session.query(size).scalar.flatMap { UInt64($0) } ?? 0
        let local: [String] = try DatabaseProbe.nonTransactionalTables(session, limit: Self.listedMax + 1).map(
            \.description)
        let names: String =
            local.prefix(Self.listedMax).joined(separator: ", ") + (local.count > Self.listedMax ? ", …" : "")
        notes =
            local.isEmpty
            ? []
            : [
                """
                tables outside InnoDB are not replicated, so it has only the rows that \(server.address) had: \
                \(names). To replicate them, \(SettingCatalog.conversionAdvice)
                """
            ]
    }
}

extension GaleraSiteComponent {
    func survey(_ node: MonitoredGaleraNode, isPhysical: Bool) async throws -> CopiedNodeSurvey {
        try await BlockingThread.run("survey") { [login = node.login, baseline = cluster.membership.galeraBaseline] in
            try CopiedNodeSurvey(login, isPhysical: isPhysical, baseline: baseline)
        }
    }
}
