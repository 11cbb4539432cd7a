import APIModel
import ClusterCore
import Keeper
import Logging
import NodeRuntime
import Probes
import ReplicatedLog

/// Lets a diverged site rejoin once its orphans are dealt with.
extension ServedSite {
    func acceptOrphans() async throws(AdministrationError) {
        guard case .diverged = bridge.bridge.state, let endpoint = bridge.site.chosen, bridge.orphans != nil else {
            throw .refused(reason: "the site is \(bridge.bridge.state.name): only exported orphans can be accepted")
        }
        try leaveOwnHistory()
        guard var own = consensus.raft.membership[identity.number], let galera = own.galera, context.leader != nil
        else {
            throw .unavailable(reason: "no leader is known", retryAfterSeconds: 1)
        }
        do {
            let seen = try await bridge.observe(endpoint, inSync: true)
            var accepted = galera.acceptedState
            accepted.advance(to: GTIDState(seen.binlogState.gtids.filter { $0.domain == galera.domain }))
            own.galera?.accepted = accepted.description
            let answer = try await context.askLeader(.readdress(own)).get()
            guard case .done = answer else { throw AgentError("the leader answers \(answer)") }
            let deadline = ContinuousClock.now + .seconds(10)
            while consensus.raft.membership[identity.number]?.galera != own.galera {
                guard ContinuousClock.now < deadline else { throw AgentError("the new membership has not arrived") }
                try await Task.sleep(for: .milliseconds(20))
            }
        } catch { throw .unavailable(reason: "\(error)", retryAfterSeconds: 1) }
    }

    /// After another site was made the cluster by force, the end of this log is in no other. It is exported, and the log goes on from where
    /// both are the same.
    private func leaveOwnHistory() throws(AdministrationError) {
        let raft = consensus.raft
        guard let lsn = raft.divergedAt?.previous else { return }
        let known = raft.membershipRecords.last { $0.position.lsn <= lsn }
        guard context.leader != nil, let term = raft.log.term(at: lsn), let known else {
            throw .refused(reason: "the log here no longer has what both sites share: run `wolfscale bridge reload`")
        }
        do {
            let state = try consensus.log.state(through: lsn)
            let baseline = Baseline(position: LogPosition(lsn: lsn, term: term), membership: known, state: state)
            consensus.install(baseline, asOf: raft.term)
        } catch { throw .unavailable(reason: "\(error)", retryAfterSeconds: 1) }
        bridge.handle(.logRejoined)
        context.record("member", "the log goes on after entry \(lsn), where both sites are the same")
    }
}
