import API
import APIModel
import AccessControl
import Backups
import ClusterCore
import Config
import Logging
import MariaDBServer
import NIOCore
import Platform
import Probes
import Proxy
import Reconciler
import ReplicatedLog
import Replication
import Verification
import WANLink

extension Node: PeerNetworkDelegate {
    nonisolated func peerNetwork(_ network: PeerNetwork, control payload: ByteBuffer, from peer: NodeNumber) {
        NodeLoop.assumeIsolated {
            switch PeerMessage(payload) {
            case .tokens(let tokens): credentials.apiTokens.received(tokens, from: peer)
            case .rebuild(let options): backend.serverRepair?.requestRebuild(options)
            case let message?: consensus.received(message, from: peer)
            case nil: logger.warning("ignored an unknown message from a member", metadata: ["peer": "\(peer)"])
            }
        }
    }

    nonisolated func peerNetwork(_ network: PeerNetwork, bulk payload: ByteBuffer, from peer: NodeNumber) {
        NodeLoop.assumeIsolated { consensus.received(bulk: payload, from: peer) }
    }

    nonisolated func peerNetwork(_ network: PeerNetwork, connected peer: NodeNumber) {
        NodeLoop.assumeIsolated {
            peers.sendReport()
            consensus.connected(peer)
        }
    }

    nonisolated func peerNetwork(_ network: PeerNetwork, disconnected peer: NodeNumber, reason: String) {
        NodeLoop.assumeIsolated {
            logger.debug("the link to a peer is down", metadata: ["peer": "\(peer)", "reason": "\(reason)"])
        }
    }

    nonisolated func peerNetwork(_ network: PeerNetwork, processEnded peer: NodeNumber) {
        NodeLoop.assumeIsolated {
            consensus.agentExited(peer, failsOver: !backend.traits.outlivesAgent)
        }
    }

    nonisolated func peerNetwork(_ network: PeerNetwork, bulkWritable peer: NodeNumber) {
        NodeLoop.assumeIsolated { consensus.pump(peer) }
    }
}

extension Node: PeerMessengerDelegate {
    func apiKey(for member: NodeNumber) -> String { credentials.passes.key(for: member.rawValue) }

    var ownReport: PeerStatusReport {
        var report = peers.makeReport(applied: backend.appliedLSN, database: backend.state)
        (report.drain, report.drained) = (leadership.drain.announced, leadership.drain.completed)
        report.lagSeconds = lagSeconds
        report.condition = condition
        report.orphans = orphanRecords.first?.sqlFile
        report.traffic = ownTraffic
        report.software = MemberSoftwareVersions(agent: AgentVersion.text, mode: backend.status.mode)
        report.tokens = credentials.apiTokens.fingerprint
        report.apiByLink = configuration.apiSocket != nil
        report.renewedKeys = consensus.members.removed.renewed
        timeline.fill(&report)
        report.siteTakeover = configuration.cluster.siteTakeover
        if cluster.isLeader {
            report.catchUps = Dictionary(uniqueKeysWithValues: flow.catchUps.map { ("\($0.key)", $0.value) })
            report.verification = backend.comparison?.status
        }
        backend.fill(&report)
        settings.fill(&report)
        backupCoordinator.fill(&report)
        return report
    }

    func received(_ report: PeerStatusReport, from peer: NodeNumber) {
        let now = clock.now
        timeline.merge((report.story ?? []) + (report.troubles ?? []))
        timeline.observe(report, of: peer, at: now)
        credentials.passes.received(report.apiKey, from: peer.rawValue, isLinked: report.apiByLink == true)
        if let renewed = report.renewedKeys { credentials.learn(renewedKeys: renewed) }
        if peer == cluster.leader { settings.received(report) }
        credentials.apiTokens.compareFingerprint(report.tokens, from: peer, now: now)
    }
}

/// The status of the links to the other members.
extension Node {
    var linkRecords: [MemberLinkStatus] {
        let catchUps = flow.catchUps
        return cluster.membership.members.compactMap { member in
            guard let link = peers.linkState(of: member.number) else { return nil }
            var status = MemberLinkStatus(peer: member.id, state: state(of: link, to: member.number))
            status.rttMS = link.roundTrip.map { ($0 / .microseconds(1)).rounded() / 1_000 }
            if let level = link.compressionLevel { (status.compression, status.level) = ("zstd", level) }
            (status.congestion, status.congestionRefused) = (link.congestion?.name, link.congestion?.refusal)
            status.streams = link.streams
            (status.bytesRaw, status.bytesWire) = (link.bulk.rawBytes, link.bulk.wireBytes)
            status.bytesResent = consensus.feeds[member.number]?.resentBytes ?? 0
            (status.creditBytes, status.queuedBytes) = (UInt64(link.bulkCreditBytes), UInt64(link.bulkQueuedBytes))
            status.obstacle = link.peerObstacle.isEmpty ? nil : link.peerObstacle
            status.lastFailure = link.lastFailure
            status.catchUp = link.connectedSince == nil ? nil : catchUps[member.number]
            return status
        }
    }

    private func state(of link: PeerLinkStatus, to peer: NodeNumber) -> MemberLinkStatus.State {
        if cluster.progress(of: peer)?.state == .needsProvision { return .needsProvision }
        if link.connectedSince == nil { return .down }
        if !link.peerObstacle.isEmpty { return .paused }
        return link.bulkCreditBytes == 0 ? .waiting : .up
    }

    var ownTraffic: MemberTrafficCounters {
        MemberTrafficCounters(
            commits: consensus.source?.intake.transactions ?? 0,
            commitSeconds: consensus.capture?.intake.commitDurations.seconds ?? 0,
            lagSeconds: lagSeconds,
            links: linkRecords.map { link in
                .init(to: link.peer, isUp: link.state != .down, roundTripMS: link.rttMS, bytesSent: link.bytesWire)
            })
    }

    /// The traffic counters of all online members, by `node.id`.
    var traffic: [String: MemberTrafficCounters] {
        var traffic = [identity.nodeID: ownTraffic]
        for member in cluster.membership.members {
            if let report = cluster.recentReport(of: member.number) { traffic[member.id] = report.traffic }
        }
        return traffic
    }

    /// This node's catch-up progress, as the leader reports it.
    var ownCatchUp: CatchUpProgress? {
        cluster.leader.flatMap { cluster.recentReport(of: $0) }?.catchUps?["\(identity.number)"]
    }

    var flowWarnings: [String] {
        var warnings: [String] = []
        if let obstacle = flow.obstacle { warnings.append(obstacle) }
        if let reason = flow.throttleReason { warnings.append(reason) }
        for link in linkRecords {
            if let obstacle = link.obstacle { warnings.append("\(link.peer) accepts no data: \(obstacle)") }
            if let refusal = link.congestionRefused {
                warnings.append(
                    "the link to \(link.peer) uses \(link.congestion ?? "the host's choice") instead of \(refusal)")
            }
        }
        return warnings
    }
}

/// Authorizes the connections and requests of other nodes, and dispatches the requests.
extension Node {
    nonisolated func peerNetwork(_ network: PeerNetwork, authorize hello: PeerHello) -> String? {
        NodeLoop.assumeIsolated {
            let membership = cluster.knownMembership
            guard let number = hello.number, let member = membership[number] else {
                if let old = hello.number, let new = membership[id: hello.id], new.galera != nil, new.number > old {
                    return ReplacedAgentCheck.refusal(of: hello.id)
                }
                return "\(hello.id) is not a member of this cluster; it joins with: wolfscale join HOST:PORT"
            }
            guard member.id == hello.id else { return "member \(number) is \(member.id), not \(hello.id)" }
            return consensus.members.removed.objection(to: hello.certificate)
        }
    }

    nonisolated func peerNetwork(_ network: PeerNetwork, idOf peer: NodeNumber) -> String? {
        NodeLoop.assumeIsolated { cluster.knownMembership[peer]?.id }
    }

    nonisolated func peerNetwork(_ network: PeerNetwork, tunnelFor hello: PeerHello) -> TunnelTarget {
        NodeLoop.assumeIsolated {
            if let objection = unknownMember(hello) { return .refused(objection) }
            if hello.purpose == .api {
                return configuration.apiSocket.map { .socketFile($0) } ?? .refused("\(identity.nodeID) has no HTTP API")
            }
            return configuration.proxy.tunnel
                ? backend.tunnelTarget : .refused("proxy.tunnel is off at \(identity.nodeID); set it on all members")
        }
    }

    nonisolated func peerNetwork(_ network: PeerNetwork, copyFor hello: PeerHello) -> DatabaseCopyResponse {
        NodeLoop.assumeIsolated { unknownMember(hello).map { .refused($0) } ?? backend.openCopy(for: hello.id) }
    }

    /// A newly joined node accepts connections before its log lists the members, but denies them data.
    private func unknownMember(_ hello: PeerHello) -> String? {
        hello.number.flatMap { cluster.membership[$0] } == nil
            ? "\(identity.nodeID) does not know \(hello.id) as a member" : nil
    }

    nonisolated func peerNetwork(
        _ network: PeerNetwork, request: ByteBuffer, from hello: PeerHello
    ) -> EventLoopFuture<ByteBuffer> {
        let promise = network.eventLoop.makePromise(of: ByteBuffer.self)
        promise.completeWithTask {
            let known: PeerRequest
            do { known = try request.decodeJSON(PeerRequest.self) } catch { return try ByteBuffer(json: Self.unknown) }
            return try ByteBuffer(json: await self.answer(known, from: hello))
        }
        return promise.futureResult
    }

    private nonisolated static let unknown = PeerAnswer.refused(
        reason: "this member's release does not know the request; run the same release on all members")

    private func answer(_ request: PeerRequest, from hello: PeerHello) async -> PeerAnswer {
        if !hello.clusterID.isEmpty, hello.clusterID != identity.clusterID {
            return .refused(
                reason:
                    "this is the cluster \(identity.clusterName) (\(identity.clusterID)), and \(hello.id) belongs to "
                    + "another one (\(hello.clusterID))")
        }
        guard network.isSecured, let certificates = credentials.certificates else {
            return await answerAdmitted(request, from: hello)
        }
        let answer = await answerSecured(request, from: hello, certificates.issuer)
        if case .refused(let reason) = answer { certificates.logRefusal(hello, reason) }
        return answer
    }

    private func answerSecured(
        _ request: PeerRequest, from hello: PeerHello, _ enrolment: CertificateIssuer
    ) async -> PeerAnswer {
        if case .enrol(let applicant) = request {
            return await enrolment.answer(applicant, members: Set(cluster.membership.members.map(\.id)))
        }
        let objection =
            request.objection(to: hello.certificate) ?? consensus.members.removed.objection(to: hello.certificate)
        if let objection { return .refused(reason: objection) }
        return await answerAdmitted(request, from: hello)
    }

    private func answerAdmitted(_ request: PeerRequest, from hello: PeerHello) async -> PeerAnswer {
        switch request {
        case .join, .readdress, .enrol, .formation: break
        case .rebuild, .baseline, .checks, .accounts, .session, .site, .renew, .recover, .orphans, .locate, .setup:
            if let objection = peerNetwork(network, authorize: hello) { return .refused(reason: objection) }
        }
        return await answer(request)
    }

    /// Dispatches a request that has been authorized.
    func answer(_ request: PeerRequest) async -> PeerAnswer {
        switch request {
        // A new member would reply to the leader's old address, and never learn the new one.
        case .join where cluster.isLeader && locator.readdressed != nil:
            return .tryLater(reason: "the leader has a new address, and is about to tell it")
        case .join(let applicant):
            if let answer = await backend.prepareToAdmit(applicant) { return answer }
            let answer = await consensus.members.answer(request)
            guard case .welcome(var welcome) = answer else { return answer }
            welcome.isCopyQuicker = await permits.isCopyQuicker()
            return .welcome(welcome)
        case .readdress, .enrol: return await consensus.members.answer(request)
        case .formation: return .done
        case .locate(let id, let address): return locator.answer(from: id, at: address)
        case .renew(let id, let request, let isWanted):
            return await credentials.certificates?.issuer.renew(id, request, isWanted: isWanted)
                ?? .refused(reason: "members talk without TLS here")
        case .rebuild(let id, let isWanted): return permits.answer(toRebuild: id, isWanted: isWanted)
        case .baseline(_, let atOldestEntry):
            do { return try consensus.answerBaseline(atOldestEntry: atOldestEntry == true) } catch {
                return .tryLater(reason: "\(error)")
            }
        case .checks, .accounts:
            return await backend.answer(request) ?? .refused(reason: "\(identity.nodeID) has no database of its own")
        case .recover(_, let request):
            do throws(AdministrationError) {
                return .recovery(try await QuorumLossRecovery(consensus).recover(request))
            } catch {
                return .refused(reason: error.reason)
            }
        case .orphans(let id, let request): return await orphanService.answer(request, from: id)
        case .session(_, let question): return .session(await proxy?.find(question))
        case .site, .setup: return await backend.answer(request) ?? .refused(reason: "there is no Galera cluster here")
        }
    }
}

extension PeerRequest {
    /// Why a caller with this verified certificate, or with none, may not send the request; nil if it may.
    func objection(to certificate: CertificateDetails?) -> String? {
        let subject =
            switch self {
            case .join(let applicant): applicant.id
            case .readdress(let member): member.id
            case .rebuild(let id, _), .baseline(let id, _), .checks(let id, _, _), .accounts(let id, _),
                .session(let id, _), .site(let id, _), .renew(let id, _, _), .recover(let id, _), .orphans(let id, _),
                .formation(let id), .locate(let id, _), .setup(let id, _):
                id
            case .enrol: ""
            }
        guard let name = certificate?.name else {
            return "this cluster uses TLS, and \(subject) has no certificate yet; it joins with a token: run "
                + "`wolfscale cert token` where the CA's key is, then `wolfscale join HOST:PORT --token TOKEN`"
        }
        return name == subject ? nil : "the certificate is \(name)'s, and it asks for \(subject)"
    }
}
