import Platform

package typealias Backups = BackupService

extension BackupService {
    package func start() {}
    package func stop() {}
}

extension RestoredTables { package typealias Failure = CommandFailure }
