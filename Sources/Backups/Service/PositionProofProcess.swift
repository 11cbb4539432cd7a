import ClusterCore
import Config
import DataTransfer
import Foundation
import Platform
import Synchronization

/// The command that unpacks a physical backup of a Galera node while it is being stored, and compares it with the log.
/// (decision 60)
///
/// It reads the copy and then the claim from its standard input, and prints one ``Verdict``. All calls block, except
/// ``interrupt()``.
package final class PositionProofProcess: Sendable {
    package enum Verdict: Codable, Sendable, Equatable {
        case proven
        /// The copy does not stand at its position.
        case contradicted(reason: String)
        /// This host cannot unpack or start the copy.
        case unproven(reason: String)
    }

    /// The subcommand of `wolfscale backup`.
    package static let commandName: String = "prove-position"

    private let socket: BlockingFileDescriptor
    private let child: pid_t
    private let log: String
    /// The command ends early if it cannot do its work. Its verdict then has the reason.
    private let isReading: Atomic<Bool> = Atomic(true)

    private static let verdictBytesMax: Int = 1 << 20

    /// - Parameter dataBytes: The size of the unpacked copy.
    init(dataBytes: UInt64, _ configuration: Configuration) throws {
        let directory: String = configuration.backupCheckDirectory
        try DurableFile.makeDirectory(directory)
        guard try DiskSpace(of: directory).fitsSecondDatabase(ofBytes: dataBytes) else {
            throw BackupError(
                "\(directory) has no room for a second database. Set backup.check_dir to a folder on another disk")
        }
        log = directory + "/position.log"
        try DurableFile.write("", to: log)
        let (own, other): (BlockingFileDescriptor, BlockingFileDescriptor) = try BlockingFileDescriptor.socketPair()
        defer { other.close() }
        do {
            child = try ChildProcess.spawn(
                [AgentVersion.executable, "backup", Self.commandName, directory]
                    + (configuration.file.map { ["--config", $0] } ?? []), log: log, input: other, output: other)
        } catch {
            own.close()
            throw error
        }
        socket = own
    }

    deinit { socket.close() }

    /// Passes on the next part of the copy.
    func write(_ bytes: [UInt8]) {
        guard isReading.load(ordering: .relaxed) else { return }
        do { try socket.write(bytes) } catch { isReading.store(false, ordering: .relaxed) }
    }

    /// Passes on the claim, and waits for the verdict.
    func verdict(on claim: [UInt8]) -> Verdict {
        write(claim)
        let verdict: Verdict? = try? JSONLine.read(from: socket, bytesMax: Self.verdictBytesMax)
        return verdict ?? .unproven(reason: ChildProcess.lastError(in: log))
    }

    /// Makes blocked calls return.
    func interrupt() { socket.shutDown() }

    /// Stops the command, which removes its files. Call this once.
    func end() {
        interrupt()
        kill(child, SIGTERM)
        _ = ChildProcess.wait(for: child)
    }
}
