import ClusterCore
import Config
import MariaDBClient
import Platform

/// Checks that this host could restore a backup of its site, before one is made.
package enum RestoreReadinessCheck {
    private static let name: String = "restores"

    /// Empty unless the agent makes backups of a site. Blocks.
    package static func run(_ configuration: Configuration) -> [DiagnosticCheck] {
        guard configuration.makesBackups, !configuration.capabilities.controlsServer else { return [] }
        let skipped: String = "whether this host can restore the site's backups"
        do {
            guard let login = try configuration.syncedGaleraNode() else {
                return [DiagnosticCheck(name, .skipped, "\(skipped): no node is synced")]
            }
            let session: SQLSession = try SQLSession(login)
            defer { session.close() }
            return try run(configuration, on: session)
        } catch { return [DiagnosticCheck(name, .skipped, "\(skipped): \(error)")] }
    }

    static func run(_ configuration: Configuration, on node: SQLSession) throws(SQLError) -> [DiagnosticCheck] {
        var isPhysical: Bool = false
        switch configuration.backup.method {
        case .logical: break
        case .physical:
            if let obstacle = try DonorProfile(node).obstacle(configuration.galera, requiresMethod: false) {
                return [DiagnosticCheck(name, .warning, "backup.method = \"physical\" makes no backups: \(obstacle)")]
            }
            isPhysical = true
        case .auto: isPhysical = try DonorProfile(node).obstacle(configuration.galera, requiresMethod: true) == nil
        }
        let settings: SiteServerSettings = try SiteServerSettings(
            of: node, isPhysical: isPhysical, baseline: GTIDState())
        let obstacles: [RestoreHost.Obstacle] = RestoreHost(options: configuration.database.serverOptions)
            .obstacles(to: settings, isPhysical: isPhysical)
        let backup: String = "a \(isPhysical ? "physical" : "logical") backup"
        if obstacles.isEmpty {
            return [DiagnosticCheck(name, .ok, "this host has the programs, plugins and keys to restore \(backup)")]
        }
        return obstacles.map { DiagnosticCheck(name, .warning, "this host cannot restore \(backup): \($0.message)") }
    }
}
