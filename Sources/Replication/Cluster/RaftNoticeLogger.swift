import ClusterCore
import Logging
import Platform

/// Writes Raft's notices to the agent's log and event history, and counts them for `/metrics`.
@NodeLoop
package final class RaftNoticeLogger: NodeComponent {
    package let environment: NodeEnvironment
    package private(set) var elections: UInt64 = 0
    package private(set) var preVotes: UInt64 = 0
    package private(set) var leaderChanges: UInt64 = 0
    package private(set) var leaderships: UInt64 = 0
    /// Why the last election that was due produced no leader.
    package private(set) var lastElectionObstacle: String?

    package init(_ environment: NodeEnvironment) { self.environment = environment }

    package func record(_ notice: RaftOperatorNotice) {
        let text = notice.text { [cluster] in cluster.membership[$0]?.id ?? "member \($0)" }
        switch notice {
        case .roleChanged(let from, let to, let term, let reason):
            if to == .leader { leaderships += 1 }
            logger.notice("\(text)", metadata: ["term": "\(term)"])
            if to == .leader || from == .leader || to == .candidate { history.record("role", text) }
            if case .quorumLost = reason {
                history.record("resigned", "no majority answers, so this host is no longer the leader")
            }
        case .leaderChanged(let leader, let term):
            if leader != nil { leaderChanges += 1 }
            logger.notice("\(text)", metadata: ["term": "\(term)"])
            history.record("leader", "\(text) in term \(term)")
        case .electionStarted(_, let isPreVote):
            if isPreVote { preVotes += 1 } else { elections += 1 }
            logger.info("\(text)")
        case .transferStarted, .termEstablished: logger.info("\(text)")
        case .electionNotStarted, .electionStalled:
            logger.debug("\(text)")
            lastElectionObstacle = text
        case .membershipCommitted, .membershipChanged, .membershipRolledBack: break
        case .transferAborted: history.record("switchover", text)
        case .needsProvision, .provisioned, .diverged, .confirmedEntriesMissing:
            if case .provisioned = notice { logger.notice("\(text)") } else { logger.error("\(text)") }
            history.record("member", text)
        case .malformed: logger.warning("\(text)")
        }
    }
}

extension RaftOperatorNotice {
    /// The notice as a log message. docs/reference/messages.md explains these messages.
    package func text(_ name: (NodeNumber) -> String) -> String {
        switch self {
        case .roleChanged(_, let role, _, let reason): "this node \(role.text): \(reason.text(name))"
        case .leaderChanged(let leader, _): "\(leader.map(name) ?? "nobody") leads"
        case .electionStarted(let term, let isPreVote):
            isPreVote ? "asking whether term \(term) would have a majority" : "asking for the votes of term \(term)"
        case .electionNotStarted(let obstacle): obstacle.text
        case .electionStalled(_, _, let granted, let needed, _): "\(granted) of \(needed) necessary votes were given"
        case .termEstablished(_, let lsn): "the log of all earlier terms is committed, through entry \(lsn)"
        case .membershipChanged(_, let lsn), .membershipCommitted(_, let lsn): "the members changed at entry \(lsn)"
        case .membershipRolledBack(_, let lsn): "the change of the members at entry \(lsn) was not committed"
        case .transferStarted(let member): "handing over to \(name(member))"
        case .transferAborted(_, let obstacle): "not done: \(obstacle.text)"
        case .needsProvision(let member, let last, let first):
            """
            \(name(member)) needs a copy: it has the log through entry \(last), which is now kept from entry \(first) \
            on. `wolfscale status` shows whether the copy starts automatically, or which command starts it
            """
        case .provisioned(let member, let lsn): "\(name(member)) follows the log again, from entry \(lsn) on"
        case .confirmedEntriesMissing(let member, let confirmed, let found):
            "\(name(member)) lost entries \(found + 1) to \(confirmed), which it had confirmed; it gets them again. Check its disk"
        case .diverged(let lsn, let leader):
            """
            the log here differs from that of \(name(leader)) at entry \(lsn); this node needs a copy. \
            `wolfscale status` says how to get one; review `wolfscale orphans list` first, since the copy replaces \
            this node's data
            """
        case .malformed(let member, let reason):
            """
            ignored a message of \(name(member)) that makes no sense: \(reason). If this repeats, check that all \
            members run the same release, and report it as a bug
            """
        }
    }
}

extension RaftRole {
    fileprivate var text: String {
        switch self {
        case .follower: "follows"
        case .preCandidate: "asks whether it would be elected"
        case .candidate: "stands for election"
        case .leader: "leads"
        }
    }
}

extension RaftRoleChangeReason {
    fileprivate func text(_ name: (NodeNumber) -> String) -> String {
        switch self {
        case .electionTimeout: "no heartbeat arrived from a leader"
        case .forced: "it was told to"
        case .transferred: "the leader handed over"
        case .majority: "a majority agreed"
        case .caretaker: "a majority agreed, although its database is not ready"
        case .noMajority: "no majority agreed"
        case .leaderAppeared(let member): "\(name(member)) leads"
        case .laterTerm(let member): "\(name(member)) knows of a later election"
        case .quorumLost: "no majority answers"
        case .removed: "its membership has changed"
        case .requested(let reason): reason
        case .mayNotLead: "its database cannot lead"
        case .siteLost: "the primary site is lost, and the witness agrees"
        case .siteCutOff: "neither the witness nor the other site answers, so that site may take over"
        case .forcedMembership: "an administrator changed the members by force"
        case .provisioned: "its log was restarted"
        }
    }
}

extension ElectionObstacle {
    fileprivate var text: String {
        switch self {
        case .notEligible: "this member does not stand for election"
        case .mayNotLead: "the database here is not ready to lead"
        case .automaticElectionDisabled: "automatic failover is off"
        case .alreadyLeader: "this node leads already"
        case .diverged: "the log here contradicts the cluster's"
        case .superseded: "the members were changed by force elsewhere, and this node lacks that change"
        }
    }
}

extension LeaderTransferObstacle {
    package var text: String {
        switch self {
        case .notLeader: "this node does not lead"
        case .notEligible(let member): "member \(member) cannot lead"
        case .noCandidate: "no other member that could lead has answered lately"
        case .mayNotLead(let member): "the database of member \(member) is not ready to lead"
        case .alreadyTransferring(let member): "member \(member) is already taking over"
        case .timedOut: "the other member did not take over in time"
        case .leadershipLost: "this node lost the leadership meanwhile"
        case .notDrained(let reason): reason
        }
    }
}
