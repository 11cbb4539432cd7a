import APIModel
import ClusterCore
import Config
import Cryptography
import DataTransfer
import Foundation
import Jobs
import Logging
import MariaDBClient
import Platform
import Reconciler
import ReplicatedLog
import Replication
import WANLink

/// Imports another server's data while this node leads. The next leader resumes from a replicated state table.
@NodeLoop
package final class DataImportService: NodeComponent {
    package let environment: NodeEnvironment
    private let database: any ImportCapableDatabase
    private var state: ImportStateTable.State?
    /// The term in which `state` was read.
    private var loadedInTerm: Term?
    private let job: Job
    private var worker: ImportWorker?
    /// Whether the last attempt failed. Unlike the job's failure, this is not cleared by a request to finish.
    private var hasFailed = false
    private var isAborting = false

    private static let backoff = Backoff(from: .seconds(2), upTo: .seconds(30))

    package init(_ environment: NodeEnvironment, _ database: any ImportCapableDatabase) {
        self.environment = environment
        self.database = database
        job = environment.jobs.makeJob("import", backoff: Self.backoff)
    }

    /// Resumes an unfinished import on the leader, and stops it on any other node. Called periodically.
    package func run() {
        guard database.isPrimary else {
            // Cancel only the worker, because the job must still drop the import account.
            worker?.cancel()
            loadedInTerm = nil
            return
        }
        let term = cluster.term
        if isAborting || loadedInTerm == term && state.map({ $0.record.phase == .finished }) ?? true { return }
        job.startIfDue { [self] in
            state = try await load()
            loadedInTerm = term
            if let state, state.record.phase != .finished { try await work(on: state) }
            hasFailed = false
        } onFailure: { [self, previous = job.failure] error in
            hasFailed = true
            if job.failure != previous {
                logger.warning(
                    "the import has stopped, and is tried again: \(error)",
                    metadata: [
                        "advice": "`wolfscale import status` shows the progress, and `wolfscale import abort` gives up"
                    ])
            }
        }
    }

    /// The error of the last attempt; nil once the current attempt makes progress.
    private var currentFailure: String? {
        guard let progress = worker?.progress.now, progress.sourcePosition != GTIDPosition() else { return job.failure }
        return progress.transactions > 0 || progress.behindSince == nil ? nil : job.failure
    }

    package var warning: String? {
        guard let failure = currentFailure, let state, state.record.phase != .finished else { return nil }
        return "the import from \(state.record.source.host) has stopped, and is tried again: \(failure)"
    }

    // MARK: Running the import

    private func runner() throws(SQLError) -> SQLRunner {
        guard let runner = database.runner else {
            throw SQLError(kind: .closed, message: "the leader's database does not run")
        }
        return runner
    }

    private func load() async throws(SQLError) -> ImportStateTable.State? {
        try await runner().run { session throws(SQLError) in try ImportStateTable.load(session) }
    }

    private func work(on state: ImportStateTable.State) async throws {
        let administration = database.login
        let account = ImportAccount(administration)
        try await runner().run { session throws(SQLError) in try account.create(session) }
        let password = try StoredSecretCipher.open(state.record.source.sealedPassword, key: identity.clusterSecret)
        let worker = ImportWorker(
            ImportWorker.Settings(
                cluster: account.login, administration: administration,
                source: state.record.source.login(password: password),
                directory: configuration.node.dataDirectory + "/import", commitsSingly: hasFailed))
        self.worker = worker
        defer { self.worker = nil }
        logger.notice(
            "importing", metadata: ["from": "\(state.record.source.host):\(state.record.source.port)"])
        let result: Result<Void, any Error> = await withTaskCancellationHandler {
            do { return .success(try await BlockingThread.run("import", worker.run)) } catch { return .failure(error) }
        } onCancel: {
            worker.cancel()
        }
        // The import account exists only on this server. The next leader creates its own.
        do { try await runner().run { session throws(SQLError) in try account.drop(session) } } catch {
            logger.info("an account is left behind: \(account.login.user)", metadata: ["error": "\(error)"])
        }
        self.state = try await load() ?? self.state
        // An abort or a change of leader does not count as a failure.
        if case .failure(is CancellationError) = result { job.cancel() }
        try result.get()
        if self.state?.record.phase == .finished {
            logger.notice("the import is finished")
            history.record(
                "import", "the data of \(state.record.source.host):\(state.record.source.port) is in the cluster")
        }
    }

    // MARK: Commands

    package func answer(_ request: ImportRequest) async throws(AdministrationError) -> ImportStatus {
        guard database.isPrimary else {
            throw .unavailable(
                reason:
                    """
                    the leader's database takes no writes now; try again when `wolfscale status` shows a writable \
                    leader
                    """,
                retryAfterSeconds: 2)
        }
        do {
            // A new leader's job may still be waiting for the same query.
            if loadedInTerm != cluster.term { state = try await load() }
            switch request.action {
            case .status: break
            case .start: try await start(request)
            case .finish: try await finish(skippingComparison: request.skipComparison == true)
            case .abort:
                var status = ImportStatus(phase: .none)
                status.notes = try await abort(keepingData: request.keepData == true)
                return status
            }
        } catch let error as AdministrationError { throw error } catch { throw .refused(reason: "\(error)") }
        return status
    }

    private var status: ImportStatus {
        guard let record = state?.record else { return ImportStatus(phase: .none) }
        var status = ImportStatus(phase: record.phase, from: "\(record.source.host):\(record.source.port)")
        status.failure = currentFailure ?? record.failure
        status.isFinishing = record.wantsFinish && record.phase != .finished
        status.notes = state?.notes ?? []
        guard let progress = worker?.progress.now else { return status }
        status.phase = progress.sourcePosition.isEmpty ? record.phase : .following
        status.step = progress.step
        status.copiedMB = progress.copiedBytes >> 20
        status.totalMB = progress.totalBytes >> 20
        status.transactions = progress.transactions
        status.position = "\(progress.position)"
        status.sourcePosition = "\(progress.sourcePosition)"
        status.behindSeconds = progress.lag.map { $0 / .seconds(1) }
        status.notes = progress.notes
        return status
    }

    private func start(_ request: ImportRequest) async throws {
        if let record = state?.record, record.phase != .finished {
            throw AdministrationError.refused(
                reason: "an import from \(record.source.host) is in progress; `wolfscale import abort` ends it")
        }
        guard let text = request.from, let address = PeerAddress(text), let user = request.user else {
            throw AdministrationError.invalid(reason: "an import needs the source's host:port and a user")
        }
        let password = request.password ?? ""
        let source = ImportSourceServer(
            host: address.host, port: address.port, user: user, usesTLS: request.usesTLS == true,
            scope: ImportDatabaseFilter(databases: request.databases.map { Set($0.map(\.exact)) }),
            sealedPassword: StoredSecretCipher.seal(password, key: identity.clusterSecret))
        let administration = database.login
        let new = try await BlockingThread.run("import-check") {
            try ImportSubprocesses.check()
            let login = source.login(password: password)
            let there = try SQLSession(login)
            let here = try SQLSession(administration)
            defer {
                there.close()
                here.close()
            }
            try ImportSourceServer.check(there, login, source.scope)
            try ImportSourceServer.checkCluster(here, against: there, source.scope)
            var state = ImportStateTable.State(record: ImportJobRecord(source: source))
            state.record.source.scope.lowercasesNames = try there.query("SELECT @@lower_case_table_names").scalar == "1"
            try ImportStateTable.save(state, here)
            return state
        }
        (state, loadedInTerm, hasFailed) = (new, nil, false)
        job.reset()
        run()
    }

    private func finish(skippingComparison: Bool) async throws {
        guard var state = try await load(), state.record.phase != .finished else {
            throw AdministrationError.refused(
                reason: "there is no import to finish; `wolfscale import start` begins one")
        }
        guard state.record.phase == .following else {
            throw AdministrationError.refused(reason: "the data is still being copied; see `wolfscale import status`")
        }
        (state.record.wantsFinish, state.record.skipsComparison, state.record.failure) = (true, skippingComparison, nil)
        let record = state.record
        try await runner().run { session throws(SQLError) in try ImportStateTable.update(record, session) }
        self.state = state
        job.skipBackoff()
        worker?.finish(skippingComparison: skippingComparison)
    }

    /// Aborts the import, and returns the steps that the administrator must still take.
    private func abort(keepingData: Bool) async throws -> [String] {
        isAborting = true
        defer { isAborting = false }
        worker?.cancel()
        await job.waitUntilFinished()
        guard let state = try await load() else {
            throw AdministrationError.refused(
                reason: "there is no import to abort; `wolfscale import start` begins one")
        }
        let source = state.record.source
        guard state.record.phase != .finished else {
            throw AdministrationError.refused(reason: "the import from \(source.host) is finished; its data stays")
        }
        let administration = database.login
        let key = identity.clusterSecret
        let notes = try await BlockingThread.run("import-abort") {
            var notes: [String] = []
            do {
                let login = source.login(password: try StoredSecretCipher.open(source.sealedPassword, key: key))
                if state.record.hasClosedSource {
                    try ImportSourceServer.reopen(state.record, login)
                } else {
                    try SQLSession(login).close()
                }
            } catch {
                guard keepingData else {
                    throw DataTransferError(
                        "the import was not aborted: the agent cannot use the source \(source.host) (\(error)), so the cluster may "
                            + "have the only copy of the data. To end the import and keep the data, run "
                            + "`wolfscale import abort --keep-data`")
                }
                notes.append("\(source.host) may still be read-only. Run there: SET GLOBAL read_only = OFF")
            }
            let session = try SQLSession(administration)
            defer { session.close() }
            if !keepingData {
                for name in state.record.databases {
                    try session.query("DROP DATABASE IF EXISTS \(identifier: name)")
                }
            }
            try ImportStateTable.delete(session)
            return notes
        }
        self.state = nil
        job.reset()
        return notes
    }
}

/// An import's temporary account. Unlike the agent's, it cannot write to a server that has become a replica.
private struct ImportAccount: Sendable {
    let login: SQLConfiguration
    private let name: SQL

    init(_ administration: SQLConfiguration) {
        var login = administration
        login.user = "wolfscale_import"
        login.password = "Ws1-" + (0..<24).map { _ in String(UInt8.random(in: 0...255), radix: 16) }.joined()
        login.initStatements = []
        login.readTimeout = nil
        self.login = login
        let host = if case .unix = administration.address { "localhost" } else { "%" }
        name = "\(literal: login.user)@\(literal: host)"
    }

    func create(_ session: SQLSession) throws(SQLError) {
        try unlogged(session) { () throws(SQLError) in
            try session.query("CREATE OR REPLACE USER \(name) IDENTIFIED BY \(literal: login.password ?? "")")
            try session.query("GRANT ALL PRIVILEGES ON *.* TO \(name)")
            try session.query("REVOKE SUPER, READ_ONLY ADMIN ON *.* FROM \(name)")
        }
    }

    func drop(_ session: SQLSession) throws(SQLError) {
        try unlogged(session) { () throws(SQLError) in try session.query("DROP USER IF EXISTS \(name)") }
    }

    private func unlogged(_ session: SQLSession, _ body: () throws(SQLError) -> Void) throws(SQLError) {
        try session.between("SET SESSION sql_log_bin = 0", and: "SET SESSION sql_log_bin = 1", body)
    }
}

/// Encrypts a secret, so that it can be stored in a table that others can read.
enum StoredSecretCipher {
    static func seal(_ text: String, key: [UInt8]) -> String {
        Data(AESGCMKey(CryptoHash.sha256(key)).seal(Array(text.utf8))).base64EncodedString()
    }

    static func open(_ sealed: String, key: [UInt8]) throws -> String {
        guard let data = Data(base64Encoded: sealed),
            let text = try? AESGCMKey(CryptoHash.sha256(key)).open(Array(data))
        else {
            throw DataTransferError(
                """
                the stored password of the source is damaged, or belongs to another cluster. End the import with \
                `wolfscale import abort --keep-data`
                """)
        }
        return String(decoding: text, as: UTF8.self)
    }
}
