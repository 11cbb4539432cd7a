import ClusterCore
import DataTransfer
import Foundation
import Glibc
import MariaDBClient
import Platform
import Probes
import ReplicatedLog
import Synchronization

/// Sends a copy of the running local database to another member, with `mariadb-backup`.
///
/// Copying a follower delays no client. On a leader, a stalled receiver would block every commit, so the copy is
/// spooled to a file and sent from there.
package final class PhysicalCopyDonor: Sendable {
    package struct MariabackupSettings: Sendable {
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
        /// Spools a follower's copy to a file like a leader's, so that `mariadb-backup` never waits for the receiver.
        var isSpooled = false
        /// Finds the binlog position of a follower's copy; nil on a leader.
        var binlog: DonorBinlogEndFinder?
    }

    private struct State {
        var child: pid_t?
        var cancelled: String?
    }

    private let socket: BlockingFileDescriptor
    private let state = Mutex(State())
    /// A copy runs at a lower CPU priority than anything that serves clients.
    private static let niceness: CInt = 10

    /// - Parameter socket: The connection to the receiver. The donor closes it when the copy ends.
    package init(over socket: BlockingFileDescriptor) { self.socket = socket }

    /// Blocks until the receiver's request has arrived.
    package func request() throws -> PhysicalCopyRequest {
        guard case .request(let request) = try PhysicalCopyCodec.read(from: socket) else {
            throw DataTransferError(
                "a member asks for a copy in a way that this release cannot read; run the same release on all members")
        }
        return request
    }

    /// The error for DDL on a non-InnoDB table during the copy, which is then repeated.
    static let tablesChanged = DataTransferError(
        """
        a table outside InnoDB was made, altered or dropped during the copy; the copy is made again. If this repeats, \
        convert such tables to InnoDB
        """)
    /// The size limit for the list of tables without data files, so that it fits into one message.
    private static let listBytesMax = 1 << 20

    /// Sends the whole copy. Blocks for minutes or hours.
    ///
    /// - Parameter acceptsChanges: Whether DDL on non-InnoDB tables is tolerated meanwhile; if not, ``tablesChanged``
    ///   is thrown.
    func send(_ source: MariabackupSettings, as request: PhysicalCopyRequest, acceptsChanges: Bool = false) throws {
        setpriority(__priority_which_t(PRIO_PROCESS.rawValue), 0, Self.niceness)
        defer { socket.close() }
        do {
            let size = DirectorySize.bytes(of: source.dataDirectory)
            try write(.begin(PhysicalCopyHeader(dataBytes: size, version: source.version)))
            let log = source.workDirectory + "/copy.log"
            unlink(log)
            let before = DatadirTableLister(in: source.dataDirectory)
            var limiter = BandwidthLimiter(bytesPerSecondMax: request.bytesPerSecondMax)
            let status = try runBackup(source, dataBytes: size, log: log) { limiter.wait(after: try write(.data($0))) }
            guard status == 0 else {
                throw DataTransferError("mariadb-backup failed: \(ChildProcess.lastError(in: log))")
            }
            if let reason = state.withLock({ $0.cancelled }) { throw DataTransferError(reason) }
            let after = DatadirTableLister(in: source.dataDirectory)
            guard acceptsChanges || after.outsideInnoDB == before.outsideInnoDB else { throw Self.tablesChanged }
            let withoutData = before.withoutData.union(after.withoutData).sorted()
            let isShort = withoutData.reduce(0) { $0 + $1.utf8.count } < Self.listBytesMax
            let position = try source.binlog?.position(reportedIn: log)
            let tables = UpgradeInfoFile.read(in: source.dataDirectory)
            try write(
                .end(
                    PhysicalCopyTrailer(
                        wasPrimary: source.isPrimary, withoutData: isShort ? withoutData : nil,
                        tables: tables?.description, binlogPosition: position?.description)))
        } catch {
            let reason = state.withLock { $0.cancelled } ?? "\(error)"
            // The receiver may have disconnected, so reporting the failure may fail too.
            _ = try? write(.failed(reason: reason))
            throw DataTransferError(reason)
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
        _ = try? write(.failed(reason: reason))
        socket.close()
    }

    /// Runs `mariadb-backup`, passes its output to `send`, and returns its exit status.
    private func runBackup(
        _ source: MariabackupSettings, dataBytes: UInt64, log: String, _ send: ([UInt8]) throws -> Void
    ) throws
        -> Int32?
    {
        var status: Int32?
        defer { if let child = state.withLock({ $0.child.take() }), status == nil { ChildProcess.killAndReap(child) } }
        var spool: TransferSpoolFile?
        if source.isPrimary || source.isSpooled {
            let free = try DiskSpace(of: source.workDirectory).availableBytes
            guard free > dataBytes + dataBytes / 10 else {
                throw DataTransferError(
                    "copying a leader needs as much free disk space there as its data takes: \(dataBytes >> 20) MB, and "
                        + "\(source.workDirectory) has \(free >> 20) MB. Start a follower, or make room")
            }
            spool = try TransferSpoolFile(in: source.workDirectory)
        }
        let (reader, writer) = try BlockingFileDescriptor.pipe()
        defer { spool?.close() }
        let started = Result { try start(source, log: log, output: writer) }
        writer.close()
        // If the program has not started, its output is empty.
        if let spool {
            let spooling: OneShotThread<Void> = OneShotThread("copy-spool") {
                defer { spool.complete() }
                try Self.drain(reader) { try spool.append($0) }
            }
            _ = try spool.stream(from: 0, chunkBytes: PhysicalCopyCodec.pieceBytesMax, send)
            try spooling.join()
        } else {
            try Self.drain(reader, into: send)
        }
        status = ChildProcess.wait(for: try started.get())
        return status
    }

    /// Reads a pipe to its end, and closes it. Full chunks compress better than the 64 KB that it returns at a time.
    private static func drain(_ pipe: BlockingFileDescriptor, into body: ([UInt8]) throws -> Void) throws {
        defer { pipe.close() }
        while case let chunk = try pipe.read(exactly: PhysicalCopyCodec.pieceBytesMax), !chunk.isEmpty {
            try body(chunk)
        }
    }

    private func start(_ source: MariabackupSettings, log: String, output: BlockingFileDescriptor) throws -> pid_t {
        let target = source.workDirectory + "/copy-target"
        try DurableFile.makeDirectory(target)
        let arguments = [
            "/usr/bin/nice", "-n", "\(Self.niceness)", source.program, "--defaults-file=" + source.optionFile,
            "--backup", "--stream=mbstream",
            // By default the leader's commits would pause for a second at the end.
            "--log-copy-interval=10", "--target-dir=" + target,
        ]
        return try state.withLock { state in
            if let reason = state.cancelled { throw DataTransferError(reason) }
            let child = try ChildProcess.spawn(arguments, log: log, output: output)
            state.child = child
            return child
        }
    }

    /// Sends a message, and returns its size on the wire.
    @discardableResult
    private func write(_ message: PhysicalCopyMessage) throws -> Int {
        let bytes = try PhysicalCopyCodec.encode(message)
        try socket.write(bytes)
        return bytes.count
    }
}

/// Sleeps as needed to keep the average transfer rate under a limit.
private struct BandwidthLimiter {
    let bytesPerSecondMax: Int?
    let begin = ContinuousClock.now
    var sentBytes = 0

    mutating func wait(after bytes: Int) {
        guard let bytesPerSecondMax else { return }
        sentBytes += bytes
        let ahead = Double(sentBytes) / Double(max(1, bytesPerSecondMax)) - (ContinuousClock.now - begin) / .seconds(1)
        if ahead > 0 { usleep(UInt32(min(ahead, 10) * 1_000_000)) }
    }
}

/// Finds how far a follower's binary log reached when its copy ended. (I10, I16)
///
/// A replica records the position of an XA or DDL statement in a separate commit, which `mariadb-backup` may block. The
/// copy then holds a statement that its `gtid_slave_pos` lacks, and would apply it twice. The GTID that the tool reports
/// lags in the same way, but its file and offset do not.
package struct DonorBinlogEndFinder: Sendable {
    let server: SQLConfiguration
    let log: Log

    /// The GTID position of the binlog offset in `output`, the log file of `mariadb-backup`. Nil if the server cannot
    /// tell, as when the binlog has an event larger than `max_allowed_packet`. Throws if the copy may hold a
    /// ``PartialTransaction``. Blocks.
    func position(reportedIn output: String) throws -> GTIDPosition? {
        let text = String(
            decoding: FileManager.default.contents(atPath: output)?.suffix(64 << 10) ?? Data(), as: UTF8.self)
        guard let place = text.firstMatch(of: /binlog position: filename '([^']+)', position '([0-9]+)'/) else {
            return nil
        }
        var login = server
        // BINLOG_GTID_POS scans the binlog file from its start, which can be slow.
        login.readTimeout = .seconds(300)
        let session = try SQLSession(login)
        defer { session.close() }
        let channel = try DatabaseProbe.replicaChannels(session).first
        let seen = try DatabaseProbe.observe(session)
        let logged = try seen.binlogState.gtids.filter(log.contains)
        if let partial = PartialTransaction(channel, applied: seen.slavePosition, logged: logged) {
            throw DataTransferError(partial.description)
        }
        let answer = try session.execute(
            "SELECT BINLOG_GTID_POS(?, \(setting: String(place.2)))", [.string(String(place.1))]
        ).scalar
        // Keep only GTIDs that are in the replicated log: a follower also logs local statements, such as ANALYZE TABLE.
        return try answer.flatMap { GTIDPosition($0) }.map { GTIDPosition(try $0.gtids.filter(log.contains)) }
    }
}
