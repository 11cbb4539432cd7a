import Config
import Foundation

/// Where old rows come from, and as of when.
package struct RestoredBackup {
    package let catalog: BackupCatalog
    package let target: RestoreTarget

    package init(catalog: BackupCatalog, target: RestoreTarget) {
        self.catalog = catalog
        self.target = target
    }

    private static let patience = Duration.seconds(30)

    /// The last writes may just be on their way into the backups.
    package func point(_ configuration: Configuration, _ say: (String) -> Void) async throws -> RestorePoint {
        let interval = Duration.seconds(configuration.backup.logIntervalSeconds)
        let deadline = ContinuousClock.now + interval + Self.patience
        var hasSaid = false
        while true {
            do { return try RestorePoint.find(target, in: catalog) } catch let error as RestorePoint.Missing {
                guard error.isNewer, isRecent, ContinuousClock.now < deadline else { throw error }
                if !hasSaid { say("waiting until the log is stored through that moment") }
                hasSaid = true
                try await Task.sleep(for: .seconds(1))
            }
        }
    }

    private var isRecent: Bool {
        if case .time(let time) = target { return Date().timeIntervalSince(time) < 600 }
        return true
    }
}
