import ClusterCore
import Config
import DataTransfer
import Foundation
import NIOPosix
import Platform
import Probes
import ReplicatedLog

/// Which MariaDB is on this host's disk. Packages replace it under the server that runs.
@NodeLoop
package final class InstalledServer {
    package struct Versions: Sendable, Equatable {
        package var program: ServerVersion?
        package var tables: ServerVersion?
    }

    package private(set) var versions = Versions()
    private var looking: Task<Void, Never>?
    private var lookedAt: ContinuousClock.Instant?
    /// The program as it was when it last told its version.
    private var program: ProgramFile?

    package init() {}
    private static let interval = Duration.seconds(1)

    /// Called now and then.
    package func look(_ paths: ServerPaths, _ threads: NIOThreadPool) {
        guard looking == nil, lookedAt.map({ ContinuousClock.now - $0 > Self.interval }) ?? true else { return }
        let (known, version, data) = (program, versions.program, paths.data)
        looking = Task {
            do {
                (program, versions) = try await threads.runIfActive {
                    let found = ServerProgram.find("mariadbd").flatMap { ProgramFile($0) }
                    let installed = found == known ? version : found.flatMap { ServerProgram.version(of: $0.path) }
                    return (found, Versions(program: installed, tables: UpgradeMark.read(in: data)))
                }
            } catch {
                // The agent is ending.
            }
            (lookedAt, looking) = (.now, nil)
        }
    }

    package func stop() { looking?.cancel() }
}

/// Another file has another identity.
private struct ProgramFile: Equatable, Sendable {
    let path: String
    private let inode: UInt64
    private let modified: Date

    init?(_ path: String) {
        do {
            let attributes = try FileManager.default.attributesOfItem(
                atPath: URL(fileURLWithPath: path).resolvingSymlinksInPath().path)
            guard let inode = attributes[.systemFileNumber] as? UInt64,
                let date = attributes[.modificationDate] as? Date
            else { return nil }
            (self.path, self.inode, modified) = (path, inode, date)
        } catch { return nil }
    }
}
