import APIModel
import ClusterCore
import Config
import DataTransfer
import NIOCore
import Platform
import Probes
import ReplicatedLog
import Replication

/// The leader's side of rebuilds: it forwards requests to members, and decides which member may start.
@NodeLoop
package final class RebuildPermits: NodeComponent {
    package let environment: NodeEnvironment
    /// When each member was permitted to rebuild. A grant lasts until the member reports its rebuild.
    private var grants: [NodeNumber: ClusterCore.Instant] = [:]
    /// Requests that their members have not acknowledged yet.
    private var pending: [NodeNumber: (id: UInt32, message: ByteBuffer, expiry: ClusterCore.Instant)] = [:]

    /// How long an unacknowledged rebuild request is resent.
    private static let deliveryTimeout = Duration.seconds(30)
    private static let grantLifetime = Duration.seconds(5)

    package init(_ environment: NodeEnvironment) { self.environment = environment }

    /// Whether a new member should start from a copy: the log of all changes may be far larger than the data.
    package func isCopyQuicker() async -> Bool {
        let logBytes = cluster.log.bytes(after: .zero)
        guard configuration.database.managed, RebuildPolicy.isCopyQuicker(logBytes: logBytes, dataBytes: 0) else {
            return false
        }
        let directory = MariaDBPaths(dataDirectory: configuration.node.dataDirectory).data
        let dataBytes = try? await BlockingThread.run("size") { DirectorySize.bytes(of: directory) }
        return dataBytes.map { RebuildPolicy.isCopyQuicker(logBytes: logBytes, dataBytes: $0) } ?? false
    }

    /// Sends a rebuild request from the leader to a member, which then asks for permission to start.
    package func askForRebuild(
        id: String, _ request: MemberRebuildRequest, because reason: String? = nil
    ) throws(AdministrationError) -> Member {
        let membership = cluster.membership
        guard let member = membership[id: id] else {
            throw .notFound(reason: "there is no member \(id); `wolfscale members` lists the names")
        }
        guard cluster.capabilities.controlsServer else {
            throw .refused(
                reason:
                    "a Galera cluster copies its nodes itself. To replace a whole standby site, run `wolfscale bridge reload` there"
            )
        }
        guard member.role.hasDatabase else {
            throw .refused(reason: "\(id) is a witness and has no database, so there is nothing to rebuild")
        }
        guard member.number != identity.number else {
            throw .refused(reason: "\(id) leads; hand leadership over first: wolfscale switchover")
        }
        if let from = request.from {
            guard let donor = membership[id: from], donor.role.hasDatabase, from != id else {
                throw .refused(
                    reason: """
                        \(from) is not another member with a database; choose a donor from `wolfscale members`, or \
                        leave --from out
                        """)
            }
            guard !cluster.isDelayed(donor) else {
                throw .refused(reason: "\(from) is delayed, so it cannot be copied; choose another member")
            }
        }
        if cluster.recentReport(of: member.number)?.delay?.state == .held {
            throw .refused(reason: SiteOperationPolicy.heldObstacle(at: id))
        }
        guard cluster.recentReport(of: member.number) != nil else {
            throw .unavailable(reason: "\(id) does not answer; start its agent first", retryAfterSeconds: 5)
        }
        let requestID = UInt32.random(in: 1 ... .max)
        let options = RebuildRequestMessage(
            from: request.from, bytesPerSecondMax: request.rateMB.map { Int($0 * 1_000_000) }, reason: reason,
            id: requestID)
        let message: ByteBuffer
        do { message = PeerMessage.encode(rebuild: try ByteBuffer(json: options)) } catch {
            throw .invalid(reason: "\(error)")
        }
        pending[member.number] = (requestID, message, clock.now + Self.deliveryTimeout)
        peers.sendControl(message, to: member.number)
        return member
    }

    /// Resends unacknowledged rebuild requests. Control messages are dropped while the link to a member is down, even
    /// if that member's own reports arrive.
    package func resendRequests() {
        for (member, request) in pending {
            // An earlier release acknowledges nothing, and would rebuild once for each message.
            let isDone = cluster.recentReport(of: member).map { $0.rebuildRequest ?? request.id } == request.id
            if isDone || request.expiry < clock.now {
                pending[member] = nil
            } else {
                peers.sendControl(request.message, to: member)
            }
        }
    }

    package func answer(toRebuild id: String, isWanted: Bool) -> PeerAnswer {
        guard cluster.isLeader, let asking = cluster.membership[id: id] else {
            return .tryLater(reason: "the leader has changed")
        }
        grants = grants.filter { clock.now - $0.value < Self.grantLifetime }
        // A delayed member is no donor, but its rebuild counts.
        let delayed: [NodeNumber] = cluster.others.filter { $0 != asking && cluster.isDelayed($0) }.map(\.number)
        let relevant: [RebuildPolicy.MemberDatabaseState] = databases.filter {
            $0.isRebuilding || !delayed.contains($0.number)
        }
        switch RebuildPolicy.decide(asking.number, isWanted: isWanted, relevant) {
        case .yes:
            grants[asking.number] = clock.now
            return .done
        case .later(let reason): return .tryLater(reason: reason)
        case .ask(let reason): return .refused(reason: reason)
        }
    }

    /// The state of every member's database, from the latest reports.
    var databases: [RebuildPolicy.MemberDatabaseState] {
        cluster.membership.members.filter(\.role.hasDatabase).map { member in
            let isOwn = member.number == identity.number
            let report = cluster.report(of: member.number)
            return RebuildPolicy.MemberDatabaseState(
                id: member.id, number: member.number, isGood: report?.database == (isOwn ? .primary : .replica),
                isRebuilding: !isOwn && (report?.database == .rebuilding || grants[member.number] != nil),
                stoppedAt: isOwn ? nil : report?.stoppedAt,
                running: report?.software?.mariadb.flatMap { ServerVersion($0)?.series },
                installed: report?.software?.installed.flatMap { ServerVersion($0)?.series })
        }
    }
}
