import ClusterCore
import DataTransfer
import Foundation
import Glibc
import Platform
import Probes
import Synchronization

/// Sends a copy of the running local database to another member, with `mariadb-backup`.
///
/// A copy of a follower delays nobody. While a leader is copied, a receiver that stalls would hold up every commit; so a
/// leader's copy goes to a file first, and the line reads that.
package final class CopyDonor: Sendable {
    package struct Source: Sendable {
        /// The program `mariadb-backup`.
        var program: String
        /// Lets it log in.
        var optionFile: String
        var dataDirectory: String
        /// For the copy's log, and a leader's copy on its way.
        var workDirectory: String
        var version: String
        /// Whether clients write to this database.
        var isPrimary: Bool
        /// Whether the copy goes to a file first, so that it never waits for who receives it.
        var isSpooled: Bool
        /// Nil for a leader.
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
    /// Below everything that answers clients.
    private static let niceness: CInt = 10

    /// - Parameter line: a connected socket to the receiver, which this closes in the end.
    package init(over line: Descriptor) { self.line = line }

    /// The receiver's request. Waits for it.
    package func request() throws -> CopyRequest {
        guard case .request(let request) = try CopyReader(line).next() else {
            throw CopyError("a member asks for a copy in a way that this release cannot read")
        }
        return request
    }

    /// Why a copy is made a second time.
    static let tablesChanged = CopyError(
        "a table outside InnoDB was made, altered or dropped during the copy; the copy is made again")
    /// A longer list would not fit into a message.
    private static let listBytesMax = 1 << 20

    /// Sends the copy, and returns when all of it is on its way. Waits for minutes or hours.
    ///
    /// - Parameter acceptsChanges: Whether tables outside InnoDB may come and go meanwhile; if not, ``tablesChanged`` is thrown.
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

    /// Ends the copy, because the database has another part now.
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

    /// - Returns: how many bytes that took.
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

/// Keeps a rate on average.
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
