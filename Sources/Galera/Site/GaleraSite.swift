import ClusterCore
import Config
import Logging
import MariaDBClient
import Platform
import Probes
import Replication
import WANLink

/// What a site tells the driver.
@NodeLoop
protocol GaleraSiteDelegate: AnyObject {
    func siteChose(_ choice: EndpointChoice)
    func siteSaw(_ endpoint: SiteEndpoint, _ seen: GaleraObservation)
    func siteJudged(_ endpoint: SiteEndpoint, _ before: EndpointVerdict)
    /// For the event history.
    func siteRecorded(_ text: String)
    func siteMemoryChanged(_ memory: SiteMemory)
    var leaseStatus: SiteLease.Status { get }
    /// Whether a channel may be there: only the holder's.
    func mayHaveChannel(_ id: EndpointID) -> Bool
    /// What the bridge reads from the binary logs of the node that it uses; nil for nothing.
    var neededBinlogs: BinlogNeed? { get }
}

/// The Galera cluster beside this agent: polls each node, and chooses the best one.
@NodeLoop
package final class GaleraSite {
    /// Indexed by ``EndpointID``, so removed ones stay.
    private(set) var allEndpoints: [SiteEndpoint] = []
    private let login: SQLLogin
    private let interval: Duration
    /// While no node can be used: the first that can be is wanted at once, and there is nothing to be left too soon.
    private static let searchInterval = Duration.milliseconds(100)
    let logger: Logger
    /// Set it before ``start()``.
    package var memory = SiteMemory() { didSet { if memory != oldValue { delegate?.siteMemoryChanged(memory) } } }
    /// The cluster that this site is known to be.
    var expected: GaleraIdentity?
    var policy = SitePolicy.untouched
    /// What the primary site last said of its events; nil when it never did.
    package var events: SiteEvents?
    package private(set) var choice = EndpointChoice(id: nil, reason: "no endpoint has been looked at yet")
    weak var delegate: (any GaleraSiteDelegate)?
    private var isPolling = false
    private var newestConfID: UInt64 = 0

    nonisolated static let channelName = "wolfscale"

    init(_ configuration: Configuration, login: SQLLogin, logger: Logger) {
        interval = .milliseconds(configuration.galera.probeIntervalMs)
        self.login = login
        self.logger = logger
        for endpoint in configuration.galera.endpoints {
            add(PeerAddress(host: endpoint.host, port: endpoint.port), weight: endpoint.weight, as: .configured)
        }
    }

    /// The nodes that the agent manages.
    package var endpoints: [SiteEndpoint] {
        allEndpoints.filter { $0.origin == .configured || $0.origin == .discovered }
    }
    /// The same, with members that have not answered yet.
    var polled: [SiteEndpoint] { allEndpoints.filter { $0.origin != .removed } }

    package subscript(id: EndpointID) -> SiteEndpoint { allEndpoints[id.index] }
    package var chosen: SiteEndpoint? { choice.id.map { self[$0] } }

    func start() {
        for address in memory.discovered.sorted().compactMap({ PeerAddress($0) })
        where !polled.contains(where: { $0.address == address }) {
            add(address, as: .discovered)
        }
        isPolling = true
        for endpoint in polled { poll(endpoint) }
    }

    func stop() {
        isPolling = false
        for endpoint in polled { endpoint.close() }
    }

    /// - Parameter weight: A discovered node has the lowest, so that configured ones are preferred.
    func add(_ address: PeerAddress, weight: Int = 0, as origin: SiteEndpoint.Origin) {
        let endpoint = SiteEndpoint(
            EndpointID(allEndpoints.count), address, weight: weight, origin: origin, login: login,
            probeDeadline: max(.milliseconds(400), interval * 3 / 2))
        allEndpoints.append(endpoint)
        if isPolling { poll(endpoint) }
    }

    // MARK: Polling

    private func poll(_ endpoint: SiteEndpoint) {
        endpoint.polling = Task { [weak self] in
            while !Task.isCancelled {
                let begun = ContinuousClock.now
                guard let self else { return }
                await self.probe(endpoint)
                let interval = self.choice.id == nil ? min(self.interval, Self.searchInterval) : self.interval
                let rest = max(.milliseconds(20), interval - (ContinuousClock.now - begun))
                do { try await Task.sleep(for: rest) } catch { return }
            }
        }
    }

    private func probe(_ endpoint: SiteEndpoint) async {
        let begun = SystemClock().now
        let sample: ProbeSample
        do {
            let (seen, startedReadOnly) = try await endpoint.probe.run {
                [lastID = endpoint.observation?.nodeID] session throws(SQLError) in
                let seen = try GaleraProbe.observe(session, channel: Self.channelName)
                // Once for each start of the node, before the agent changes the setting.
                return (seen, seen.nodeID == lastID ? nil : try GaleraProbe.startedReadOnly(session))
            }
            if startedReadOnly == true { memory.startedWritable.remove(endpoint.name) }
            if startedReadOnly == false { memory.startedWritable.insert(endpoint.name) }
            endpoint.saw(seen, roundTripMS: SystemClock().now.duration(since: begun) / .milliseconds(1))
            newestConfID = highestConfID()
            quarantineIfNeeded(endpoint, seen)
            var assessment = EndpointAssessment(seen, expected: expected, newestConfID: newestConfID)
            if assessment.verdict.isUsable, isQuarantined(endpoint) {
                assessment = EndpointAssessment(.rejecting, "its binary log was off, so it may differ from the others")
            }
            sample = .seen(assessment)
        } catch {
            sample = Self.sample(error)
            endpoint.probe.abandon()
        }
        if Task.isCancelled { return }
        let before = endpoint.tracker.assessment.verdict
        if endpoint.judge(sample, begun: begun) { delegate?.siteJudged(endpoint, before) }
        updateMembers()
        choose()
        guard case .seen = sample, let seen = endpoint.observation, endpoints.contains(where: { $0 === endpoint })
        else {
            return
        }
        repair(endpoint, seen)
        delegate?.siteSaw(endpoint, seen)
    }

    private static func sample(_ error: SQLError) -> ProbeSample {
        switch error.kind {
        case .timeout, .busy, .lost, .closed, .cancelled: return .silent(error.description)
        case .connect:
            let isCertain = error.message.contains("(111") || error.message.contains("refused") || error.errno == 1045
            return isCertain ? .refused(error.description) : .silent(error.description)
        case .server, .client: return .refused(error.description)
        }
    }

    /// Of this cluster's nodes that answer and are in the primary component.
    private func highestConfID() -> UInt64 {
        endpoints.compactMap { endpoint -> UInt64? in
            guard endpoint.isReachable, let seen = endpoint.observation, seen.isPrimaryComponent, seen.confID != .max,
                seen.stateID == expected?.stateID ?? seen.stateID
            else { return nil }
            return seen.confID
        }.max() ?? 0
    }

    /// The one rule by which a node is found, for whatever it is needed.
    func best(for need: BinlogNeed?) -> SiteEndpoint? {
        let candidates = endpoints.map { $0.candidate(for: need) }
        return EndpointChoice.choose(candidates, current: choice.id, now: SystemClock().now).id.map { self[$0] }
    }

    /// Called after each look, and when other binary logs are needed.
    func choose() {
        let candidates = endpoints.map { $0.candidate(for: delegate?.neededBinlogs) }
        let new = EndpointChoice.choose(candidates, current: choice.id, now: SystemClock().now)
        guard new.id != choice.id else {
            // What is wrong may have changed.
            if new.id == nil { choice = new }
            return
        }
        choice = new
        logger.notice(
            "the best Galera node is \(new.id.map { self[$0].name } ?? "none")", metadata: ["reason": "\(new.reason)"])
        delegate?.siteChose(new)
    }
}
