import ClusterCore
import Config
import DataTransfer
import Foundation
import Logging
import MariaDBClient
import Platform
import Probes
import Replication
import Synchronization
import WANLink

/// A copy of a Galera node's files, which the node sends as a state transfer. (docs/decisions/0060)
///
/// The donor connects twice, ten seconds apart. It first repeats the request's secret, and then sends the output of
/// `mariadb-backup`. All calls block, except ``interrupt()``.
final class PhysicalSiteCopy: Sendable {
    private let header: PhysicalCopyHeader
    private let donor: DonorProfile
    private let conduct: DonorConduct
    private let listener: StateTransferListener
    /// The address from which the secret came. The copy is accepted only from there.
    private let donorHost: String
    private let clock: any NodeClock
    private let pause: GlobalVariableOverride?
    private let lockGuard: BackupLockGuard
    private let result: Mutex<GTIDPosition> = Mutex(GTIDPosition())

    private static let secretTimeout: Duration = .seconds(30)
    private static let copyTimeout: Duration = .seconds(120)
    /// A donor whose `wsrep_sst_method` is exactly `mariabackup` applies write sets, even DDL, throughout the backup. Its
    /// files and its binlog position then disagree. With any other value, it pauses for the last phase, as it does for an
    /// ordinary `mariadb-backup`. A running server uses the variable for nothing else.
    private static let pausingMethod: String = DonorProfile.mariabackup + ".wolfscale"

    /// Returns when the donor has begun.
    ///
    /// - Parameter ownHost: The address at which the nodes reach the agent.
    fileprivate init(
        of login: SQLConfiguration, at host: String, ownHost: String, header: PhysicalCopyHeader, requiresMethod: Bool,
        _ configuration: Configuration, _ clock: any NodeClock
    ) throws {
        let session: SQLSession = try SQLSession(login)
        defer { session.close() }
        (self.header, self.clock, donor) = (header, clock, try DonorProfile(session))
        if let obstacle = donor.obstacle(configuration.galera, requiresMethod: requiresMethod) {
            throw DataTransferError(obstacle)
        }
        conduct = try DonorConduct(of: donor.nodeName, at: login)
        listener = try StateTransferListener(
            host: PeerAddress(configuration.relay.bindAddress)?.host ?? ownHost, configuration.galera)
        let request: StateTransferRequest = StateTransferRequest(
            donor: donor, donorHost: host, listener: PeerAddress(host: ownHost, port: listener.port),
            listenerName: listener.name.text, secret: (0..<16).map { _ in UInt8.random(in: 0 ... .max) }.hex)
        lockGuard = try BackupLockGuard(at: login)
        do {
            try request.send(configuration)
            donorHost = try Self.awaitSecret(of: request, at: listener, configuration.galera, clock)
            try conduct.requireDonor()
        } catch {
            listener.interrupt()
            lockGuard.end()
            throw error
        }
        pause =
            donor.method.hasPrefix(DonorProfile.mariabackup)
            ? try GlobalVariableOverride(
                "wsrep_sst_method", value: SQL(value: Self.pausingMethod), usual: SQL(value: DonorProfile.mariabackup),
                at: login)
            : nil
    }

    /// The GTID position that the copy claims, once ``run(atLeast:prefersSpeed:_:)`` has returned.
    var position: GTIDPosition { result.withLock { $0 } }

    func interrupt() { listener.interrupt() }

    /// Passes the copy to `send`, as encoded ``PhysicalCopyMessage``s.
    ///
    /// - Parameters:
    ///   - known: What the donor had before the copy began, although its binlog may not show it.
    ///   - prefersSpeed: Whether the next piece is compressed less, and faster.
    func run(atLeast known: GTIDPosition, prefersSpeed: () -> Bool = { false }, _ send: ([UInt8]) throws -> Void) throws
    {
        defer {
            interrupt()
            pause?.end()
            lockGuard.end()
        }
        try send(PhysicalCopyCodec.encode(.begin(header)))
        let stream: DonorStreamReader = try awaitCopy()
        var info: MBStreamInfoReader = MBStreamInfoReader()
        var lostBy: String = ""
        while true {
            var piece: [UInt8] = []
            do { piece = try stream.read() } catch { lostBy = " (\(error))" }
            // The copy must not continue unguarded either.
            if !info.isComplete, let reason = lockGuard.outcome {
                throw DataTransferError("\(donor.nodeName) has ended the copy, because \(reason)")
            }
            if piece.isEmpty { break }
            info.scan(piece)
            try conduct.requireFullPlainCopy(info)
            try send(PhysicalCopyCodec.encode(.data(piece), prefersSpeed: prefersSpeed()))
        }
        guard info.isComplete else { throw failure("ended the copy early\(lostBy)") }
        let files: BackupInfoFiles = BackupInfoFiles(info.files)
        guard files.galeraPosition?.stateID == donor.stateID, let logged = files.binlogPosition else {
            throw failure("has sent a copy without its position, or of another cluster")
        }
        guard try pause?.isInEffect() ?? true else {
            throw DataTransferError(
                "somebody has changed wsrep_sst_method at \(donor.nodeName), so the copy may be inconsistent; leave that variable unchanged during a copy"
            )
        }
        try conduct.requireLocksAndTables(info.tables)
        result.withLock { $0 = GTIDPosition(logged.gtids + known.gtids) }
        let trailer: PhysicalCopyTrailer = PhysicalCopyTrailer(
            wasPrimary: false, tables: header.version, binlogPosition: position.description)
        try send(PhysicalCopyCodec.encode(.end(trailer)))
    }

    private static func awaitSecret(
        of request: StateTransferRequest, at listener: StateTransferListener, _ settings: Configuration.Galera,
        _ clock: any NodeClock
    ) throws
        -> String
    {
        let deadline: ClusterCore.Instant = clock.now + secretTimeout
        var reason: String =
            "It must reach \(request.listener), and have mariadb-backup and socat. "
            + listener.name.advice(for: settings)
        while let connection = try listener.accept(until: deadline, on: clock) {
            do {
                let stream: DonorStreamReader = try DonorStreamReader(connection.reader)
                let text: String = String(decoding: try stream.read() + stream.read(), as: UTF8.self)
                if text.contains("secret \(request.secret)") { return connection.host }
            } catch { reason += ". The connection from \(connection.host) failed: \(error)" }
        }
        throw DataTransferError("\(request.donor.nodeName) has not begun the copy; see its error log. \(reason)")
    }

    private func awaitCopy() throws -> DonorStreamReader {
        let deadline: ClusterCore.Instant = clock.now + Self.copyTimeout
        guard let connection = try listener.accept(from: donorHost, until: deadline, on: clock) else {
            throw failure("has sent no data")
        }
        return try DonorStreamReader(connection.reader)
    }

    private func failure(_ what: String) -> DataTransferError {
        DataTransferError(
            "\(donor.nodeName) \(what). See its error log, and mariabackup.backup.log in its data directory; "
                + "wsrep_sst_auth must be valid there")
    }
}

extension GaleraSiteComponent {

    /// - Parameter requiresMethod: See ``DonorProfile/obstacle(_:requiresMethod:)``.
    func openPhysicalCopy(of node: MonitoredGaleraNode, _ survey: CopiedNodeSurvey, requiresMethod: Bool = false)
        async throws -> PhysicalSiteCopy
    {
        logger.notice("asking for a state transfer", metadata: ["node": "\(node.name)"])
        let header: PhysicalCopyHeader = PhysicalCopyHeader(
            dataBytes: survey.dataBytes, version: survey.settings.values["version"] ?? "")
        let ownHost: String = try BridgeReplicaChannel.relayAddress(configuration, port: 0).host
        return try await BlockingThread.run("donor") {
            [login = node.login, host = node.address.host, configuration, clock] in
            try PhysicalSiteCopy(
                of: login, at: host, ownHost: ownHost, header: header, requiresMethod: requiresMethod, configuration,
                clock)
        }
    }
}
