import Backups
import ClusterCore
import DataTransfer
import Foundation
import Galera
import MariaDBClient
import MariaDBServer
import Platform
import ReplicatedLog

/// Compares physical backups of a Galera node with the log, at the position that they claim. (decision 60) All calls block.
extension ScratchRestoreServer {
    /// Does the work of a ``PositionProofProcess``.
    package func proveNewBackup(
        from source: BlockingFileDescriptor, to output: BlockingFileDescriptor, serverOptions: [String]
    ) throws {
        let verdict: PositionProofProcess.Verdict
        do {
            let reason: String? = try contradiction(inCopyFrom: source, RestoreHost(options: serverOptions)) {
                try CopyClaim.read(from: source)
            }
            verdict = reason.map { .contradicted(reason: $0) } ?? .proven
        } catch { verdict = .unproven(reason: "\(error)") }
        try output.write(try JSONLine.encode(verdict))
    }

    /// Tests the stored backups that have not proved their position, and throws if one of them fails.
    ///
    /// - Parameter isWanted: Selects among those backups.
    func proveStoredBackups(
        in catalog: BackupCatalog, on host: RestoreHost, _ progress: (String) -> Void,
        where isWanted: (BaseBackupMetadata) -> Bool = { _ in true }
    ) throws {
        let inventory: BackupInventory = try catalog.inventory()
        var failures: [String] = []
        for copy in try catalog.unprovenCopies(in: inventory).filter(isWanted) {
            progress("comparing the copy \(copy.id) with the log")
            do {
                if let reason = try contradiction(in: copy, of: catalog, inventory, host) {
                    failures.append("the backup \(copy.id) does not stand at its position: \(reason)")
                } else {
                    try catalog.recordProvenPosition(of: copy, in: inventory)
                }
            } catch {
                // An old backup, as of an earlier release series, must not prevent the check of the newest.
                progress("the position of \(copy.id) remains unproven: \(error)")
            }
        }
        if failures.isEmpty { return }
        throw CLIError(
            """
            \(failures.joined(separator: "; ")). Make a new backup with `wolfscale backup now`, and remove each such \
            backup with `wolfscale backup delete`, so that no restore uses it
            """)
    }

    private func contradiction(
        in copy: BaseBackupMetadata, of catalog: BackupCatalog, _ inventory: BackupInventory, _ host: RestoreHost
    )
        throws -> String?
    {
        let space: UInt64 = try DiskSpace(of: folder).availableBytes
        guard copy.dataBytes < space - space / 9 else {
            throw CLIError("\(folder) has \(space >> 20) MB free, and the copy needs \(copy.dataBytes >> 20) MB")
        }
        let log: (next: RaftLogEntry?, previous: () throws -> RaftLogEntry?) = try catalog.entries(
            around: copy, in: inventory)
        let claim: CopyClaim = try CopyClaim(
            bridge: catalog.clusterID ?? "", nextEntry: log.next, previousEntry: log.previous)
        return try contradiction(inCopyFrom: catalog.data(of: copy), host) { claim }
    }

    /// - Parameter claim: Called when the stream has ended.
    private func contradiction(
        inCopyFrom source: any BlockingByteReader, _ host: RestoreHost, claim: () throws -> CopyClaim
    ) throws
        -> String?
    {
        let directory: String = folder + "/position"
        defer { try? DurableFile.remove(directory) }
        let receiver: PhysicalCopyReceiver = try .forRestore(into: directory, log: folder + "/prepare.log", on: host)
        let program: String = try TemporaryServer.program(
            for: receiver.begin(from: source).version, isPhysical: true, on: host)
        try receiver.receive(from: source) { _ in }
        let expected: CopyClaim = try claim()
        return try TemporaryServer.run(program, onCopy: directory, log: folder + "/server.log") { session in
            try expected.contradiction(in: BackupInfoFiles(in: directory), session)
        }
    }
}
