/// Decides whether a request may start. docs/bridge/operate.md shows the pairs as a table.
extension SiteOperationPolicy {
    public enum Decision: Sendable, Hashable {
        case start
        /// The running operation is the one that was asked for.
        case join
        /// The request starts, but the running operation ends first.
        case replace
        case refuse(String)
    }

    public func decide(_ request: SiteRequest) -> Decision {
        let decision: Decision = facts.running.map { decide(request, during: $0) } ?? .start
        switch decision {
        case .join, .refuse: return decision
        case .start, .replace: return obstacle(to: request).map(Decision.refuse) ?? decision
        }
    }

    // MARK: Pairs

    private func decide(_ request: SiteRequest, during running: SiteOperation) -> Decision {
        switch running {
        case .reload(let phase): decide(request, duringTransfer: .reload, phase, running)
        case .resync(let phase): decide(request, duringTransfer: .resync, phase, running)
        case .adoption: decide(duringAdoption: request)
        case .drill(let phase): decide(request, duringDrill: phase)
        }
    }

    private func decide(
        _ request: SiteRequest, duringTransfer own: SiteRequest, _ phase: SiteOperation.TransferPhase,
        _ running: SiteOperation
    ) -> Decision {
        let busy: Decision = .refuse(
            "\(running.name) of this site is in progress; try again when `wolfscale status` shows that it has ended")
        switch request {
        case .reload, .resync: return request == own ? .join : busy
        case .adopt, .startDrill, .resolveOrphans, .compare, .backUp: return busy
        case .cancel:
            if phase == .optional, facts.authority.leadsForOwnSite {
                return .refuse(
                    "the primary site is offline, so without \(running.name) this site would take over. If you want that, "
                        + "run `wolfscale failover`; otherwise start the primary site's agent")
            }
            guard phase != .optional else { return .replace }
            let reason: String =
                phase == .writing ? "it has begun to replace this site's rows" : "this site cannot follow without it"
            return .refuse(
                "\(running.name) is in progress, but cannot be cancelled, because \(reason). Follow it with "
                    + "`wolfscale status`")
        case .takeOver:
            let isWhole: Bool = facts.isWholeButUncompared || facts.state.serving != .provisioning
            return isWhole ? .replace : .refuse("\(running.name) is in progress, so its data is not complete")
        case .hold:
            if facts.delay == .off { return .start }
            guard phase == .optional else { return .refuse(Self.holdObstacle) }
            return .refuse(
                "\(running.name) is about to replace this site's delayed data. To keep that data, run `wolfscale bridge "
                    + "cancel` at once, and then repeat this command")
        // The operation may be waiting for a node that these commands release.
        case .retry, .changeNodeService: return .start
        }
    }

    private func decide(duringAdoption request: SiteRequest) -> Decision {
        switch request {
        case .adopt: .join
        case .cancel, .takeOver: .replace
        case .reload, .resync, .startDrill, .hold, .backUp:
            .refuse("this site is being adopted; try again when `wolfscale status` shows that it follows")
        case .retry, .resolveOrphans, .changeNodeService, .compare: .start
        }
    }

    private func decide(_ request: SiteRequest, duringDrill phase: SiteOperation.DrillPhase) -> Decision {
        let busy: Decision = .refuse(
            phase == .testing
                ? "this site is in a drill; run `wolfscale drill end` first"
                : "this site's drill is still ending; try again when `wolfscale drill status` shows that it is over")
        switch request {
        case .startDrill: return phase == .testing ? .join : busy
        case .reload, .resync: return phase == .stuck || phase == .finishing ? .replace : busy
        case .adopt: return busy
        case .cancel: return phase == .finishing ? .replace : busy
        case .takeOver: return phase == .finishing ? .start : .replace
        case .compare, .backUp: return phase == .finishing ? .start : busy
        // A cluster that has got a new UUID during the drill must be accepted before its test data can be discarded.
        case .retry, .resolveOrphans: return .start
        case .changeNodeService, .hold: return .start
        }
    }

    // MARK: What each request needs of the site

    private func obstacle(to request: SiteRequest) -> String? {
        switch request {
        case .reload, .resync: transferObstacle ?? switchoverObstacle
        case .adopt: adoptionObstacle
        case .startDrill: drillObstacle
        case .cancel:
            facts.running == nil ? "no operation is in progress at this site, so nothing was cancelled" : nil
        case .compare: comparisonObstacle
        // ``SiteSwitchoverPolicy`` decides these by the health of both sites.
        case .takeOver: nil
        case .retry, .resolveOrphans, .changeNodeService, .hold, .backUp: nil
        }
    }

    private var switchoverObstacle: String? {
        facts.isSwitchingOver ? "a switchover is in progress; try again when `wolfscale status` is healthy" : nil
    }

    private var adoptionObstacle: String? {
        guard !facts.authority.leadsForOwnSite || facts.primary == .none else {
            return "this is the primary site. Run `wolfscale bridge adopt` at the standby site"
        }
        return transferObstacle ?? switchoverObstacle
    }

    private var drillObstacle: String? {
        guard !facts.authority.leadsForOwnSite, ![.primary, .draining].contains(facts.state.serving) else {
            return "this is the primary site; run a drill at a standby site"
        }
        guard facts.delay == .off else {
            return "this site is delayed, and a drill would prevent recovering old data from it; use another site"
        }
        guard facts.state.serving == .replica, !facts.needsResync, !facts.hasAlarm else {
            return "a drill needs a healthy standby site; `wolfscale status` shows what to do"
        }
        return sourceObstacle.map { "a drill needs a running primary site: \($0)" } ?? switchoverObstacle
    }

    private var comparisonObstacle: String? {
        guard facts.state.serving == .replica else {
            return
                "the site is \(facts.state.name), and only a running standby can be compared; see `wolfscale status` there"
        }
        guard facts.delay != .off else { return nil }
        return "the site is delayed; run `wolfscale delay suspend` there first, and `wolfscale delay resume` afterwards"
    }
}
