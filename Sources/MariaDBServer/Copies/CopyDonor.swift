import ClusterCore
import DataTransfer
import Foundation
import Glibc
import Platform
import Probes
import Synchronization

/// Sends a copy of the running local database to another member, with `mariadb-backup`.
///
/// Copying a follower delays no client. On a leader, a stalled receiver would block every commit, so the copy is
/// spooled to a file and sent from there.
package final class CopyDonor: Sendable {
    package struct Source: Sendable {
        /// The path of `mariadb-backup`.
        var program: String
        /// The option file with the credentials for `mariadb-backup`.
        var optionFile: String
        var dataDirectory: String
        /// The directory for the log of `mariadb-backup` and for the spool file.
        var workDirectory: String
        var version: String
        /// Whether clients write to this database.
        var isPrimary: Bool
        /// Whether the copy is spooled to a file, so that `mariadb-backup` never waits for the receiver.
        var isSpooled: Bool
        /// Finds the binlog position of a follower's copy; nil on a leader.
        var binlog: DonorBinlog?

        init(
            program: String, optionFile: String, dataDirectory: String, workDirectory: String, version: String,
            isPrimary: Bool
        ) {
            self.program = program
            self.optionFile = optionFile
            self.dataDirectory = dataDirectory
            self.workDirectory = workDirectory
            self.version = version
            self.isPrimary = isPrimary
            isSpooled = isPrimary
        }
    }

    private struct State {
        var child: pid_t?
        var cancelled: String?
    }

    private let line: Descriptor
    private let state = Mutex(State())
    /// A copy runs at a lower CPU priority than anything that serves clients.
    private static let niceness: CInt = 10

    /// - Parameter socket: The connection to the receiver. The donor closes it when the copy ends.
    package init(over line: Descriptor) { self.line = line }

    /// Blocks until the receiver's request has arrived.
    package func request() throws -> CopyRequest {
        guard case .request(let request) = try CopyReader(line).next() else {
            throw CopyError("a member asks for a copy in a way that this release cannot read")
        }
        return request
    }

    /// The error for DDL on a non-InnoDB table during the copy, which is then repeated.
    static let tablesChanged = CopyError(
        "a table outside InnoDB was made, altered or dropped during the copy; the copy is made again")
    /// The size limit for the list of tables without data files, so that it fits into one message.
    private static let listBytesMax = 1 << 20

    /// Sends the whole copy. Blocks for minutes or hours.
    ///
    /// - Parameter acceptsChanges: Whether DDL on non-InnoDB tables is tolerated meanwhile; if not, ``tablesChanged``
    ///   is thrown.
    func send(_ source: Source, as request: CopyRequest, acceptsChanges: Bool = false) throws {
        setpriority(__priority_which_t(PRIO_PROCESS.rawValue), 0, Self.niceness)
        defer { line.close() }
        do {
            let size = DirectorySize.bytes(of: source.dataDirectory)
            try say(.begin(CopyBeginning(dataBytes: size, version: source.version)))
            let log = source.workDirectory + "/copy.log"
            unlink(log)
            let before = TableFiles(in: source.dataDirectory)
            let output = try source.isSpooled ? Spool.file(in: source.workDirectory, bytes: size) : Spool.pipe()
            defer { output.reader.close() }
            let child = try start(source, log: log, output: output.writer)
            output.writer.close()
            var pace = Pace(bytesPerSecondMax: request.bytesPerSecondMax)
            do {
                while let piece = try output.next(child) { pace.wait(after: try say(.data(piece))) }
            } catch {
                kill(child, SIGKILL)
                _ = output.status(child)
                throw error
            }
            let status = output.status(child)
            state.withLock { $0.child = nil }
            guard status == 0 else { throw CopyError("mariadb-backup failed: \(Self.lastError(log))") }
            if let reason = state.withLock({ $0.cancelled }) { throw CopyError(reason) }
            let after = TableFiles(in: source.dataDirectory)
            guard acceptsChanges || after.outsideInnoDB == before.outsideInnoDB else { throw Self.tablesChanged }
            let withoutData = before.withoutData.union(after.withoutData).sorted()
            let isShort = withoutData.reduce(0) { $0 + $1.utf8.count } < Self.listBytesMax
            let position = try source.binlog?.position(reportedIn: log)
            let tables = UpgradeMark.read(in: source.dataDirectory)
            try say(
                .end(
                    CopyEnd(
                        wasPrimary: source.isPrimary, withoutData: isShort ? withoutData : nil,
                        tables: tables?.description, binlogPosition: position?.description)))
        } catch {
            let reason = state.withLock { $0.cancelled } ?? "\(error)"
            // The receiver may be the one that is gone.
            do { try say(.failed(reason: reason)) } catch { throw CopyError(reason) }
            throw CopyError(reason)
        }
    }

    /// Aborts the copy, for example because the database's role has changed.
    package func cancel(_ reason: String) {
        state.withLock { state in
            state.cancelled = state.cancelled ?? reason
            if let child = state.child { kill(child, SIGKILL) }
        }
    }

    /// Tells the receiver that there will be no copy.
    package func refuse(_ reason: String) {
        defer { line.close() }
        do { try say(.failed(reason: reason)) } catch {
            // It is gone, and needs no answer.
        }
    }

    private func start(_ source: Source, log: String, output: Descriptor) throws -> pid_t {
        let target = source.workDirectory + "/copy-target"
        try DurableFile.makeDirectory(target)
        let arguments = [
            "/usr/bin/nice", "-n", "\(Self.niceness)", source.program, "--defaults-file=" + source.optionFile,
            "--backup", "--stream=mbstream",
            // By default the leader's commits would pause for a second at the end.
            "--log-copy-interval=10", "--target-dir=" + target,
        ]
        return try state.withLock { state in
            if let reason = state.cancelled { throw CopyError(reason) }
            let child = try ChildProcess.spawn(arguments, log: log, output: output)
            state.child = child
            return child
        }
    }

    /// Sends a message, and returns its size on the wire.
    @discardableResult
    private func say(_ message: CopyMessage) throws -> Int {
        let bytes = try CopyCodec.encode(message)
        try line.write(bytes)
        return bytes.count
    }

    package static func lastError(_ log: String) -> String {
        let text = FileManager.default.contents(atPath: log).map { String(decoding: $0.suffix(4_096), as: UTF8.self) }
        let lines = (text ?? "").split(separator: "\n")
        // The first error is the cause, if the tool marks it; what follows are consequences.
        let line =
            lines.first { $0.contains("[ERROR]") } ?? lines.last { $0.contains("rror") } ?? lines.last
            ?? "it printed nothing"
        return "\(line) (see \(log))"
    }
}

/// Sleeps as needed to keep the average transfer rate under a limit.
private struct Pace {
    let bytesPerSecondMax: Int?
    private let begin = ContinuousClock.now
    private var sentBytes = 0

    package init(bytesPerSecondMax: Int?) { self.bytesPerSecondMax = bytesPerSecondMax }

    mutating func wait(after bytes: Int) {
        guard let bytesPerSecondMax else { return }
        sentBytes += bytes
        let ahead = Double(sentBytes) / Double(max(1, bytesPerSecondMax)) - (ContinuousClock.now - begin) / .seconds(1)
        if ahead > 0 { usleep(UInt32(min(ahead, 10) * 1_000_000)) }
    }
}
