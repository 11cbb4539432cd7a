import APIModel
import ClusterCore
import Foundation
import Logging
import Orphans
import Platform
import Reconciler
import ReplicatedLog
import Replication

/// Keeps the uncommitted end of a former primary site's log, which a new leader truncates. (I19)
///
/// Galera has confirmed those transactions. Normally the nodes' binlogs have them too, and the copy is deleted. After a
/// power cut, it may be the only one.
@NodeLoop
final class TruncatedLogKeeper: GaleraSiteComponent {
    let site: GaleraSite
    /// The hidden folders of the copies.
    private var folders: [String] = []

    private static let prefix: String = ".truncated-"

    init(_ site: GaleraSite) {
        self.site = site
        // The directory does not exist before the first export.
        let names: [String] = (try? FileManager.default.names(inDirectory: orphanDirectory)) ?? []
        folders = names.filter { $0.hasPrefix(Self.prefix) }.sorted().map { "\(orphanDirectory)/\($0)" }
        consensus.beforeTruncating { [weak self] in self?.keep(from: $0) }
    }

    private func keep(from first: LSN) -> WALError? {
        guard continuity.record.mayHaveUnshippedWrites else { return nil }
        let folder: String = OrphanExportFolder.newDirectory(in: orphanDirectory, prefix: Self.prefix, at: clock.date)
        do {
            _ = try OrphanExport.write(cluster.log, from: first, to: folder, at: clock.date)
            folders.append(folder)
            return nil
        } catch {
            logger.critical(
                "cannot save the unshipped end of the log, so this agent stops and keeps it; check the disk of node.data_dir",
                metadata: ["error": "\(error)"])
            return (error as? WALError) ?? .diskFull(operation: "export", path: folder)
        }
    }

    /// Turns the copies into exports, except those that would repeat the site's latest export from its binlogs. Call this
    /// before an unproven site is resynchronised.
    func publish() async throws {
        for folder in folders where OrphanExportFolder(directory: folder).summary.transactions ?? 0 > 0 {
            let isRepeat: Bool = try await threads.runIfActive {
                OrphanExportFolder(directory: folder).repeatsLatestSiteExport
            }
            if isRepeat || !folders.contains(folder) { continue }
            let export: String = OrphanExportFolder.newDirectory(in: orphanDirectory, prefix: "log-", at: clock.date)
            try DurableFile.move(folder, to: export)
            folders.removeAll { $0 == folder }
            history.record("site.resync", "the transactions that the agent had read but not shipped are in \(export)")
        }
    }

    /// Deletes the copies once the site leads again, or follows and is proven. Call this periodically.
    func reconcile() {
        guard site.state.isRunning, site.isSource || continuity.unproven == nil else { return }
        for folder in exchange(&folders, with: []) { try? FileManager.default.removeItem(atPath: folder) }
    }
}
