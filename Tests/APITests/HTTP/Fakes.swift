import APIModel
import ClusterCore
import Foundation
import HTTPTypes
import Hummingbird
import Logging
import MariaDBClient
import NIOCore
import NIOPosix
import Probes
import Synchronization

@testable import API

/// An agent that answers what the test wants.
final class FakeCluster: APIClusterStateProvider {
    struct State {
        var health = NodeRoleHealth.ok
        var readiness = NodeRoleHealth.ok
        var route = APIWriteDestination.unavailable(reason: "An election is going on.", retryAfterSeconds: 3)
        var nextID: UInt64 = 7_000_000_000_000_000_001
        var lsn: LSN? = LSN(42)
        var waitedFor: [GTID?] = []
        var endpoints: [GaleraNodeHealthSummary] = []
        var places = APIReadTargets(reason: "An election is going on.")
        var holdsLease = true
        var durability: APIDurabilityOptions = .init(standard: .quorum, offersRemote: false)
        var confirmation: RemoteConfirmation = .confirmed
        var remoteWaits: [String] = []
        var endedWrites: Int = 0
        var verification: DataVerificationStatus?
        /// For the table of idempotency keys.
        var administration: SQLRunner?
    }
    let state = Mutex(State())

    init(route: APIWriteDestination? = nil) {
        if let route { state.withLock { $0.route = route } }
    }

    func status() async -> NodeStatus {
        NodeStatus(
            node: NodeStatus.Node(id: "node-1", number: NodeNumber(1), site: "here", role: .voter),
            cluster: NodeStatus.Cluster(name: "test", id: "c0ffee"),
            raft: NodeStatus.Raft(state: "leader", term: Term(3), leaderID: "node-1", leaderAPI: "127.0.0.1:8080"),
            log: NodeStatus.Log(first: LSN(1), last: LSN(12), durable: LSN(12), committed: LSN(11), applied: LSN(10)),
            database: NodeStatus.Database(
                mode: "managed", state: "primary", endpoint: "/run/m.sock", gtid: "0-1-10", writable: true),
            lag: NodeStatus.Lag(entries: 1, seconds: nil), version: "1.0.0",
            problems: [Problem(.diskFull, reason: "disk 91 % full")],
            events: [
                ClusterEventRecord(time: "2026-01-02T03:04:05Z", kind: "leader_elected", message: "m", term: Term(3))
            ], verification: state.withLock { $0.verification })
    }

    func cluster() async -> ClusterStatus {
        let member = Member(
            id: "node-1", number: NodeNumber(1), role: .voter, site: "here", address: "10.0.0.1:7654",
            api: "10.0.0.1:8080")
        return ClusterStatus(
            leaderID: "node-1", term: Term(3),
            members: [MemberStatus(member, state: .needsProvision, matchLSN: LSN(9), lastContactMS: 5)])
    }

    func health() async -> NodeRoleHealth { state.withLock { $0.health } }
    func health(for query: RoleHealthQuery) async -> NodeRoleHealth? {
        let replica = DatabaseAvailability(takesWrites: false, isPrimary: false, isReplica: true)
        return query.endpoint == "unknown" ? nil : query.health(of: replica, lagSeconds: 7)
    }
    func readiness() async -> NodeRoleHealth { state.withLock { $0.readiness } }
    func events(limit: Int, excluding kind: String?) async -> [ClusterEventRecord] {
        ["k0", "k1", "k2"].filter { $0 != kind }.prefix(limit).map {
            ClusterEventRecord(time: "2026-01-02T03:04:05Z", kind: $0, message: "m")
        }
    }
    func galeraEndpoints() async -> [GaleraNodeHealthSummary] { state.withLock { $0.endpoints } }
    func route() async -> NodeRoutingInfo? { nil }
    func proxyPolled(_ proxy: UInt32, drained: UInt32) async {}
    func metrics() async -> [MetricFamily] { [] }
    func traffic() async -> [String: MemberTrafficCounters] { [:] }
    func atRiskSeconds() async -> Double? { nil }
    func jobs() async -> [JobStatus] { [] }
    func endWrite() async { state.withLock { $0.endedWrites += 1 } }
    func durabilityOptions() async -> APIDurabilityOptions { state.withLock { $0.durability } }
    func waitForRemoteSite(toStore position: GTIDPosition, timeout: Duration) async -> RemoteConfirmation {
        state.withLock { state in
            state.remoteWaits.append(position.description)
            return state.confirmation
        }
    }
    func beginWrite(isHousekeeping: Bool) async -> APIWriteDestination { state.withLock { $0.route } }
    func waitForWrite(gtid: GTID?) async -> LSN? {
        state.withLock { state in
            state.waitedFor.append(gtid)
            return state.lsn
        }
    }
    func nextID() async throws -> UInt64 {
        state.withLock { state in
            defer { state.nextID += 1 }
            return state.nextID
        }
    }
    func readTargets() async -> APIReadTargets { state.withLock { $0.places } }
    func holdsLease() async -> Bool { state.withLock { $0.holdsLease } }
    func prepareIdempotency(account: String) async throws {
        let statements = try IdempotencyStore.creation(account: account)
        guard let administration = state.withLock({ $0.administration }) else {
            throw SQLError(kind: .client, message: "no administrator")
        }
        try await administration.run { session throws(SQLError) in
            for statement in statements { try session.query(statement) }
        }
    }
}

final class FakeAdministration: ClusterAdministration {
    struct State {
        var failure: AdministrationError?
        var additions: [AddMemberRequest] = []
        var removals: [String] = []
        var switchovers: [SwitchoverRequest] = []
        var restarts = 0
        var received: [AdminAPIOperation] = []
        /// The other sites' agents.
        var agents: [String: LeaderAPITarget] = [:]
    }
    let state = Mutex(State())

    init(failure: AdministrationError? = nil) { state.withLock { $0.failure = failure } }

    func agent(named name: String) async throws(AdministrationError) -> LeaderAPITarget? {
        state.withLock { $0.agents[name] }
    }

    func perform(_ command: AdminAPIOperation) async throws(AdministrationError) -> any Encodable & Sendable {
        state.withLock { $0.received.append(command) }
        if let failure = state.withLock({ $0.failure }) { throw failure }
        switch command {
        case .addMember(let request):
            state.withLock { $0.additions.append(request) }
            return MembershipChangeResult(
                member: Member(id: request.id, number: NodeNumber(2), role: .learner, address: request.address),
                lsn: LSN(77))
        case .removeMember(let id):
            state.withLock { $0.removals.append(id) }
            return MembershipChangeResult(
                member: Member(id: id, number: NodeNumber(2), role: .voter, address: "a:1"), lsn: LSN(78))
        case .restartDatabase:
            state.withLock { $0.restarts += 1 }
            var status = MemberStatus(
                Member(id: "node-1", number: NodeNumber(1), role: .voter, address: "a:1"), state: .syncing)
            status.software = MemberSoftwareVersions(agent: "1.0.0", mariadb: "10.11.19", installed: "11.8.2")
            return status
        case .switchover(let request):
            state.withLock { $0.switchovers.append(request) }
            return SwitchoverResult(leaderID: request.to ?? "node-2", term: Term(4), pauseMS: 120)
        case .listOrphanExports: return [OrphanExportSummary]()
        case .showOrphans: throw .notFound(reason: "this member has no such export")
        case .applyOrphans(let export, let request), .discardOrphans(let export, let request):
            return OrphanResolutionReport(name: export, dryRun: request.dryRun == true)
        default: throw .refused(reason: "this node has no database")
        }
    }
}

extension HTTPAPIConfiguration {
    /// The same, but the time limits that a test leaves as they are never end, however busy the machine is.
    var patient: HTTPAPIConfiguration {
        let usual = HTTPAPIConfiguration()
        var patient = self
        patient.connectTimeout = .seconds(60)
        if writeTimeout == usual.writeTimeout { patient.writeTimeout = .seconds(180) }
        if data.queryTimeout == usual.data.queryTimeout { patient.data.queryTimeout = .seconds(180) }
        return patient
    }
}

/// The API on a free port of loopback, and a client of it.
func withAPI(
    _ configuration: HTTPAPIConfiguration = HTTPAPIConfiguration(), cluster: FakeCluster = FakeCluster(),
    administration: FakeAdministration = FakeAdministration(),
    _ test: @escaping @Sendable (APIClient) async throws -> Void
) async throws {
    var configuration = configuration
    (configuration.host, configuration.port) = ("127.0.0.1", 0)
    try await withService(configuration, cluster, administration: administration) { port in
        try await APIClient.with(port: port, test)
    }
}

let quiet: Logger = {
    var logger = Logger(label: "test")
    logger.logLevel = .critical
    return logger
}()

extension APIClient {
    func post(_ path: String, _ body: String, headers: HTTPFields = [:]) async throws -> APIAnswer {
        var all: HTTPFields = [.contentType: "application/json"]
        for field in headers { all[field.name] = field.value }
        return try await execute(uri: path, method: .post, headers: all, body: ByteBuffer(string: body))
    }
}

extension APIAnswer {
    var text: String { String(buffer: body) }
    func decoded<Value: Decodable>(_ type: Value.Type) throws -> Value {
        try JSONDecoder().decode(type, from: Data(body.readableBytesView))
    }
    var problem: HTTPProblem { get throws { try decoded(HTTPProblem.self) } }
}
