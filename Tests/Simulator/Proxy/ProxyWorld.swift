import ClusterCore
import Logging
import MariaDBWire
import NIOCore
import NIOEmbedded
import Proxy
import Statements

/// What is broken on purpose, to show that the simulation finds it.
enum ProxySabotage: CaseIterable {
    /// Reads do not wait for the session's own writes.
    case staleReads
    /// Reads do not wait for the writes of other sessions.
    case staleAcrossSessions
    /// Fresh reads do not wait for the writes through other proxies.
    case staleAcrossProxies
    /// A server does what it has refused, so that the proxy's next attempt is the second.
    case refusedAndDone
    /// New connections miss a variable of the session.
    case forgottenVariables
}

/// A write whose client has got the OK. A row's values only rise, so later reads must show at least this one.
struct ConfirmedWrite {
    var key: Int
    var value: Int
    var time: NIODeadline
}

private struct PasswordlessAccounts: ProxyAccountSource {
    func accounts(named user: String) async throws -> [ProxyAccount] {
        [ProxyAccount(host: "%", user: user, methods: [.empty])]
    }
    func catchUp() async {}
    func serverVersion() async -> String? { nil }
}

/// One event loop of a proxy, the production types themselves, between simulated clients and simulated servers. Time is virtual, and
/// everything that happens follows from the seed.
final class ProxyWorld {
    struct Counts {
        var statements = 0
        var faults = 0
        /// Sessions that a fault ended, and statements that were answered after one.
        var lost = 0
        var survived = 0
        var atReplica = 0
    }

    let loop = EmbeddedEventLoop()
    let cluster = ModelCluster()
    let sabotage: ProxySabotage?
    private let tracing: Bool
    private(set) var worker: ProxyEventLoopState
    var random: SplitMix64
    var counts = Counts()
    private let servers: [ModelServer]
    private var leader: Int? = 0
    private var epoch: UInt64 = 1
    private var isReplicaOffered = true
    private var pausedUntil: [NIODeadline]
    /// Between two faults.
    private let quietMillisecondsMax: Int
    private var lastChange = NIODeadline.uptimeNanoseconds(0)
    private var lastHeard = NIODeadline.uptimeNanoseconds(0)
    /// The last write that was confirmed to anybody.
    var lastConfirmed: ConfirmedWrite?
    /// Reads are fresh, and another proxy's clients write, too.
    private let hasOtherProxy: Bool
    private let allowsStaleReads: Bool
    /// When a statement had last waited as long as the proxy waits for a leader.
    var lastStall = NIODeadline.distantPast
    static let failoverWait = TimeAmount.seconds(1)
    private(set) var clients: [SimulatedClient] = []

    /// A cache that already holds the clients' account, so that a login never leaves the simulated event loop.
    static func accounts() async throws -> ProxyAccountCache {
        let accounts = ProxyAccountCache(PasswordlessAccounts())
        _ = try await accounts.accounts(named: "app", fresh: false)
        return accounts
    }

    init(seed: UInt64, accounts: ProxyAccountCache, sabotage: ProxySabotage?, tracing: Bool) {
        self.tracing = tracing
        random = SplitMix64(seed: seed)
        self.sabotage = sabotage
        let cluster = cluster
        servers = (1...3).map { ModelServer($0, cluster) }
        servers[0].isReadOnly = false
        pausedUntil = servers.map { _ in .uptimeNanoseconds(0) }
        quietMillisecondsMax = random.below(3) == 0 ? 20_000 : 1_500
        var configuration = ProxyConfiguration(host: "127.0.0.1", port: 0, number: 1)
        configuration.failoverWait = Self.failoverWait
        configuration.causalTimeout = .milliseconds(100)
        configuration.poolMax = random.below(2) == 0 ? 0 : 4
        configuration.allowsStaleReads = random.below(4) > 0
        allowsStaleReads = configuration.allowsStaleReads
        hasOtherProxy = random.below(3) == 0 && sabotage == nil || sabotage == .staleAcrossProxies
        configuration.readConsistency =
            switch sabotage {
            case .staleReads: .eventual
            case .staleAcrossSessions: .session
            case nil where hasOtherProxy: .fresh
            default: .causal
            }
        let dialler = SimulatedDialler()
        worker = ProxyEventLoopState(
            eventLoop: loop, configuration: configuration, accounts: accounts, dialler: dialler,
            shared: ProxySharedState(number: 1, connectionsMax: 1_000),
            logger: Logger(label: "simulation") { _ in SwiftLogNoOpLogHandler() })
        dialler.world = self
    }

    func run(statements: Int) throws {
        publish()
        replicate()
        after(.milliseconds(200)) { self.fault() }
        clients = (0..<6).map { SimulatedClient($0, in: self) }
        for client in clients { client.connect() }
        while counts.statements < statements {
            loop.advanceTime(by: .milliseconds(5))
            for client in clients { client.checkPatience() }
            if let violation = cluster.violation { throw Violation(violation) }
        }
        counts.atReplica = Int(worker.snapshot.commandsAtReplica)
        worker.closeAll()
        for client in clients { client.stop() }
        for server in servers { server.disconnect(isPolite: false) }
        loop.advanceTime(by: .seconds(120))
    }

    /// Whether something happened to the cluster after that moment, or so shortly before that it may still be felt.
    func hasChanged(since time: NIODeadline) -> Bool { counts.faults > 0 && lastChange + .seconds(2) > time }

    /// Whether a read may miss that write, because the proxy has stopped waiting for a leader since.
    func mayMiss(_ write: ConfirmedWrite) -> Bool { allowsStaleReads && !hasOtherProxy && lastStall >= write.time }

    func tell(_ text: @autoclosure () -> String) {
        if tracing { print("\(loop.now.uptimeNanoseconds / 1_000) µs: \(text())") }
    }

    // MARK: Time and lines

    func below(_ bound: Int) -> Int { Int(random.below(UInt64(bound))) }
    func after(_ time: TimeAmount, _ body: @escaping () -> Void) { loop.scheduleTask(in: time, body) }
    func delay() -> TimeAmount { .microseconds(Int64(10 + below(200))) }
    func latency() -> TimeAmount {
        below(50) == 0 ? .milliseconds(Int64(below(40))) : .microseconds(Int64(20 + below(900)))
    }
    func line() -> SimulatedLine { SimulatedLine(self) }

    /// Bytes may arrive in pieces.
    func carry(_ bytes: ByteBuffer, over line: SimulatedLine, to receive: @escaping (ByteBuffer) -> Void) {
        var rest = bytes
        while rest.readableBytes > 1, below(4) == 0,
            let part = rest.readSlice(length: 1 + below(rest.readableBytes - 1))
        {
            line.deliver { receive(part) }
        }
        let last = rest
        line.deliver { receive(last) }
    }

    func dial(
        _ address: BackendAddress, _ initialize: @escaping (any Channel) -> EventLoopFuture<Void>,
        _ promise: EventLoopPromise<any Channel>
    ) {
        after(latency()) { [self] in
            guard let server = servers.first(where: { $0.address == address }), server.isUp else {
                return promise.fail(ChannelError.connectTimeout(.seconds(2)))
            }
            let channel = EmbeddedChannel(loop: loop)
            channel.localAddress = SimulatedClient.address
            var connection: ModelConnection?
            let up = line()
            let socket = SimulatedSocket { [self] bytes in
                carry(bytes, over: up) { connection?.receive($0) }
            } closed: {
                up.deliver {
                    connection?.closed()
                    connection = nil
                }
            }
            do {
                try channel.pipeline.syncOperations.addHandler(socket)
                _ = initialize(channel)
                channel.connect(to: SimulatedClient.address, promise: nil)
            } catch { return promise.fail(error) }
            promise.succeed(channel)
            let made = ModelConnection(channel, to: server, in: self)
            connection = made
            server.connections.append(made)
        }
    }

    // MARK: The cluster's life

    private func publish() {
        let followers = servers.indices.filter { $0 != leader && servers[$0].isUp && isReplicaOffered }
        let view = ProxyClusterView(
            leader: leader.map { .init(address: servers[$0].address, epoch: epoch) },
            replicas: followers.prefix(1).map { .init(address: servers[$0].address) },
            reason: "an election is under way")
        lastChange = loop.now
        let heard = max(lastHeard, loop.now + .milliseconds(Int64(below(40))))
        lastHeard = heard
        loop.scheduleTask(deadline: heard) { [self] in
            tell("the proxy hears: \(view)")
            lastChange = loop.now
            worker.update(view)
        }
    }

    private func replicate() {
        for (index, server) in servers.enumerated() where server.isUp && pausedUntil[index] < loop.now {
            if below(3) > 0 { server.apply(upTo: cluster.log.count) }
        }
        if hasOtherProxy { writeThroughOtherProxy() }
        after(.milliseconds(Int64(1 + below(12)))) { [self] in replicate() }
    }

    /// As with the leader's lease, a new leader confirms nothing while this proxy still trusts the old one.
    private func writeThroughOtherProxy() {
        guard let leader, !servers[leader].isReadOnly, lastHeard < loop.now else { return }
        cluster.lastNumber += 1
        let write = ModelWrite(key: 2, value: cluster.lastNumber)
        servers[leader].apply(upTo: cluster.commit([write]))
        lastConfirmed = ConfirmedWrite(key: write.key, value: write.value, time: loop.now)
    }

    private func fault() {
        counts.faults += 1
        lastChange = loop.now
        let follower = servers.indices.filter { $0 != leader }[below(servers.count - (leader == nil ? 0 : 1))]
        switch below(8) {
        case 0, 1: if let leader { crash(leader) }
        case 2, 3: if let leader, servers[follower].isUp { switchOver(from: leader, to: follower) }
        case 4:
            let connections = servers.flatMap(\.connections)
            if !connections.isEmpty { connections[below(connections.count)].end(isPolite: false) }
        case 5: pausedUntil[follower] = loop.now + .milliseconds(Int64(below(1_500)))
        case 6: if servers[follower].isUp, servers.allSatisfy(\.isUp) { crash(follower) }
        default:
            isReplicaOffered.toggle()
            publish()
        }
        after(.milliseconds(Int64(20 + below(quietMillisecondsMax)))) { [self] in fault() }
    }

    private func crash(_ index: Int) {
        let server = servers[index]
        tell("\(server.address) crashes")
        server.crash { self.below(2) == 0 }
        server.isReadOnly = true
        after(.milliseconds(Int64(200 + below(2_000)))) { [self] in
            server.isUp = true
            publish()
        }
        guard index == leader else { return publish() }
        leader = nil
        publish()
        elect(after: .milliseconds(Int64(50 + below(1_300))))
    }

    private func switchOver(from old: Int, to new: Int) {
        servers[old].isReadOnly = true
        // Statements that wait for their quorum get it before anything else happens.
        after(.milliseconds(45)) { [self] in
            guard leader == old else { return }
            leader = nil
            servers[old].disconnect(isPolite: true)
            if below(2) == 0 { publish() }
            elect(after: .milliseconds(Int64(below(100))), new)
        }
    }

    private func elect(after time: TimeAmount, _ wanted: Int? = nil) {
        after(time) { [self] in
            guard leader == nil else { return }
            guard let next = [wanted, 0, 1, 2].compactMap({ $0 }).first(where: { servers[$0].isUp }) else {
                return elect(after: .milliseconds(50))
            }
            servers[next].apply(upTo: cluster.log.count)
            servers[next].isReadOnly = false
            leader = next
            epoch += 1
            publish()
        }
    }
}

/// - Note: confined to the loop of its world, like everything else of it.
private final class SimulatedDialler: BackendDialler, @unchecked Sendable {
    weak var world: ProxyWorld?

    func connect(
        to address: BackendAddress, on eventLoop: any EventLoop,
        initializer: @escaping @Sendable (any Channel) -> EventLoopFuture<Void>
    ) -> EventLoopFuture<any Channel> {
        let promise = eventLoop.makePromise(of: (any Channel).self)
        world?.dial(address, initializer, promise)
        return promise.futureResult
    }
}
