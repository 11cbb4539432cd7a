import ClusterCore

/// Mistakes that an agent could make while it forms a cluster. The simulation must find each.
enum FormationSabotage: String, CaseIterable, Sendable {
    /// Creates the cluster after one round.
    case skipsConfirmation
    /// Takes a peer that does not answer for an empty one.
    case ignoresSilentPeers
    /// Reports that it is empty while its request to join is in flight.
    case hidesJoining
    /// Keeps its epoch across restarts.
    case reusesEpoch
    /// Does not report a database that has lost its log.
    case hidesData
    /// Does not report that it is about to create a bridge.
    case hidesCreating
}

/// Hosts that run ``ClusterFormation`` while messages are delayed or lost, agents crash and disks are wiped.
///
/// Checks that no cluster is created while a host has another cluster's log or data, and that all hosts end up in one
/// cluster once the faults stop.
final class FormationWorld {
    struct Counts {
        var bootstraps = 0
        var joins = 0
        var wipes = 0
    }

    private struct Host {
        var isRunning = false
        /// The cluster whose log is on the disk.
        var cluster: Int?
        var hasDatabase = false
        var formation: ClusterFormation?
        /// Identifies the current round or join attempt. Replies to earlier ones are dropped with their connections.
        var exchange = 0
        var answers: [ClusterFormation.Answer?] = []
    }

    private enum Event {
        case poll(host: Int, exchange: Int)
        case pollArrives(at: Int, from: Int, exchange: Int)
        case answer(ClusterFormation.Answer, to: Int, from: Int, exchange: Int)
        case joinArrives(at: Int, from: Int, exchange: Int)
        /// Nil if the attempt has failed.
        case welcome(cluster: Int?, to: Int, exchange: Int)
        case fault
    }

    private var chance: SplitMix64
    private let sabotage: FormationSabotage?
    private var hosts: [Host]
    private let peers: [String]
    /// On a bridge, the index of the first site; a host before it is a witness. Nil for an ordinary cluster.
    private let firstSite: Int?
    private var events = EventQueue<Event>()
    private var time: UInt64 = 0
    private var hasFaults = true
    private(set) var counts = Counts()

    init(seed: UInt64, sabotage: FormationSabotage? = nil) {
        chance = SplitMix64(seed: seed)
        self.sabotage = sabotage
        let count = [2, 3, 3, 5][Int(chance.below(4))]
        hosts = Array(repeating: Host(), count: count)
        peers = (0..<count).map { "host-\($0)" }
        firstSite = seed % 3 == 2 ? Int(chance.below(2)) : nil
    }

    func run(steps: Int) throws {
        schedule(.fault, after: 0)
        for _ in 0..<steps { try step() }
        hasFaults = false
        // An administrator removes data that no log covers, as the manual says.
        for host in hosts.indices where hosts[host].cluster == nil && hosts[host].hasDatabase { wipe(host) }
        for host in hosts.indices where !hosts[host].isRunning { start(host) }
        for _ in 0..<10_000 where events.count > 0 { try step() }
        guard hosts.allSatisfy({ $0.cluster != nil }) else { throw Violation("no cluster has formed: \(hosts)") }
    }

    private func step() throws {
        guard let next = events.next() else { return }
        time = next.time
        try handle(next.event)
        let clusters = Set(hosts.compactMap(\.cluster))
        guard clusters.count <= 1 else { throw Violation("at \(time), the hosts are in the clusters \(clusters)") }
    }

    // MARK: Agents

    private func handle(_ event: Event) throws {
        switch event {
        case .poll(let host, let exchange):
            guard hosts[host].exchange == exchange else { return }
            if firstSite != nil, chance.below(4) == 0 {
                let current: ClusterFormation.Report = survey(host)
                hosts[host].formation?.update(current)
            }
            try poll(from: host)
        case .pollArrives(let host, let caller, let exchange):
            send(.answer(answer(of: host), to: caller, from: host, exchange: exchange))
        case .answer(let answer, let host, let peer, let exchange):
            guard hosts[host].exchange == exchange else { return }
            hosts[host].answers[peer > host ? peer - 1 : peer] = answer
            try decide(at: host)
        case .joinArrives(let host, let caller, let exchange):
            send(.welcome(cluster: isReachable(host) ? hosts[host].cluster : nil, to: caller, exchange: exchange))
        case .welcome(let cluster, let host, let exchange):
            guard hosts[host].exchange == exchange else { return }
            guard let cluster else { return start(host) }
            counts.joins += 1
            becomeMember(host, of: cluster)
        case .fault:
            guard hasFaults else { return }
            injectFault()
            schedule(.fault, after: chance.below(chance.below(4) == 0 ? 400 : 30))
        }
    }

    private func start(_ host: Int) {
        hosts[host].isRunning = true
        hosts[host].exchange += 1
        guard hosts[host].cluster == nil else { return }
        hosts[host].formation = ClusterFormation(survey(host))
        schedule(.poll(host: host, exchange: hosts[host].exchange), after: 1)
    }

    /// A host's current report. While there are faults, applications create and drop tables at every site.
    private func survey(_ host: Int) -> ClusterFormation.Report {
        var report = ClusterFormation.Report(
            address: peers[host], peers: peers, epoch: sabotage == .reusesEpoch ? 0 : chance.next())
        report.holdsData = hosts[host].hasDatabase && sabotage != .hidesData
        if let firstSite, host >= firstSite {
            report.ownDomain = UInt32(host + 1)
            report.siteHasTables = hasFaults ? chance.below(4) == 0 : host == hosts.count - 1
        }
        return report
    }

    private func poll(from host: Int) throws {
        hosts[host].exchange += 1
        hosts[host].answers = Array(repeating: nil, count: hosts.count - 1)
        for peer in hosts.indices where peer != host {
            send(.pollArrives(at: peer, from: host, exchange: hosts[host].exchange))
        }
    }

    private func answer(of host: Int) -> ClusterFormation.Answer {
        guard isReachable(host) else {
            let empty = ClusterFormation.Report(address: peers[host], peers: peers, epoch: 0)
            return sabotage == .ignoresSilentPeers ? .nonMember(empty) : .unreachable(reason: "no answer")
        }
        guard var report = hosts[host].formation?.report else { return .member }
        if sabotage == .hidesJoining { report.isJoining = false }
        if sabotage == .hidesCreating { report.isCreating = nil }
        return .nonMember(report)
    }

    private func decide(at host: Int) throws {
        let answers = hosts[host].answers.compactMap(\.self)
        guard answers.count == hosts.count - 1, var decision = hosts[host].formation?.decide(answers) else { return }
        if sabotage == .skipsConfirmation, decision == .confirm { decision = .bootstrap }
        switch decision {
        case .confirm: try poll(from: host)
        case .wait: schedule(.poll(host: host, exchange: hosts[host].exchange), after: 10)
        case .join(let members):
            guard let member = peers.firstIndex(of: members[0]) else { throw Violation("\(members) is no peer") }
            send(.joinArrives(at: member, from: host, exchange: hosts[host].exchange))
        case .bootstrap:
            if let holder = hosts.firstIndex(where: \.hasDatabase) {
                throw Violation("at \(time), host \(host) creates a cluster although host \(holder) has data")
            }
            counts.bootstraps += 1
            becomeMember(host, of: counts.bootstraps)
        }
    }

    private func becomeMember(_ host: Int, of cluster: Int) {
        hosts[host] = Host(isRunning: true, cluster: cluster, hasDatabase: true, exchange: hosts[host].exchange + 1)
    }

    // MARK: Faults

    private func injectFault() {
        let host = Int(chance.below(UInt64(hosts.count)))
        switch chance.below(40) {
        case 0..<20:
            // Wiping the members most often brings the hosts back to the interesting state: all but one are empty.
            let victim = hosts.firstIndex(where: \.hasDatabase).flatMap { chance.below(2) == 0 ? $0 : nil } ?? host
            wipe(victim)
            start(victim)
        case 20..<22: crash(host)
        case 22:
            crash(host)
            hosts[host].cluster = nil
        case 23..<27:
            for member in hosts.indices where hosts[member].hasDatabase {
                wipe(member)
                start(member)
            }
        default: for host in hosts.indices where !hosts[host].isRunning { start(host) }
        }
    }

    private func crash(_ host: Int) {
        (hosts[host].isRunning, hosts[host].formation) = (false, nil)
        hosts[host].exchange += 1
    }

    private func wipe(_ host: Int) {
        crash(host)
        (hosts[host].cluster, hosts[host].hasDatabase) = (nil, false)
        counts.wipes += 1
    }

    private func isReachable(_ host: Int) -> Bool { hosts[host].isRunning && !(hasFaults && chance.below(30) == 0) }

    /// Most messages are quick, and some take as long as many rounds.
    private func send(_ event: Event) { schedule(event, after: 1 + chance.below(chance.below(5) == 0 ? 150 : 4)) }
    private func schedule(_ event: Event, after delay: UInt64) { events.add(event, at: time + delay) }
}
