import AccessControl
import ClusterCore
import Config
import Logging
import NIOCore
import Platform
import Reconciler
import ReplicatedLog
import Replication
import WANLink

/// Receives all that other nodes send, and authorizes their connections and requests.
@NodeLoop
final class PeerGateway: NodeComponent, PeerNetworkDelegate {
    let environment: NodeEnvironment
    private let network: PeerNetwork
    private let backend: any PeerRequestBackend
    private let repair: (any ServerRepairOperations)?
    private let consensus: Consensus
    private let credentials: NodeCredentials
    private let dispatcher: PeerRequestDispatcher

    init(
        _ environment: NodeEnvironment, network: PeerNetwork, backend: any PeerRequestBackend,
        repair: (any ServerRepairOperations)?, consensus: Consensus, credentials: NodeCredentials,
        dispatcher: PeerRequestDispatcher
    ) {
        self.environment = environment
        self.network = network
        self.backend = backend
        self.repair = repair
        self.consensus = consensus
        self.credentials = credentials
        self.dispatcher = dispatcher
    }

    // MARK: Messages

    nonisolated func peerNetwork(_ network: PeerNetwork, control payload: ByteBuffer, from peer: NodeNumber) {
        NodeLoop.assumeIsolated {
            switch PeerMessage(payload) {
            case .tokens(let tokens): credentials.apiTokens.received(tokens, from: peer)
            case .rebuild(let options): repair?.requestRebuild(options)
            case let message?: consensus.received(message, from: peer)
            case nil:
                logger.warning(
                    """
                    ignored an unknown message from a member, which probably runs a newer release; run the same \
                    release on all members
                    """, metadata: ["peer": "\(peer)"])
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
            consensus.agentExited(peer, failsOver: !configuration.hasDatabase(that: \.outlivesAgent))
        }
    }

    nonisolated func peerNetwork(_ network: PeerNetwork, bulkWritable peer: NodeNumber) {
        NodeLoop.assumeIsolated { consensus.pump(peer) }
    }

    // MARK: Authorization

    nonisolated func peerNetwork(_ network: PeerNetwork, authorize hello: PeerHello) -> String? {
        NodeLoop.assumeIsolated {
            // Whoever has a valid certificate could also join, and be sent a copy as a member.
            if hello.purpose == .seed { return consensus.members.removed.objection(to: hello.certificate) }
            let membership = cluster.knownMembership
            guard let number = hello.number, let member = membership[number] else {
                if let old = hello.number, let new = membership[id: hello.id], new.galera != nil, new.number > old {
                    return PeerRefusal.replaced(id: hello.id).wireText
                }
                return "\(hello.id) is not a member of this cluster; it joins with: wolfscale join HOST:PORT"
            }
            guard member.id == hello.id else {
                return
                    "member \(number) is \(member.id), not \(hello.id); check node.id and node.data_dir of \(hello.id)"
            }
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
                return configuration.apiSocket.map { .socketFile($0) }
                    ?? .refused("\(identity.nodeID) has no HTTP API; set api.enabled = true there")
            }
            return configuration.proxy.tunnel
                ? backend.tunnelTarget : .refused("proxy.tunnel is off at \(identity.nodeID); set it on all members")
        }
    }

    nonisolated func peerNetwork(_ network: PeerNetwork, copyFor hello: PeerHello) -> DatabaseCopyResponse {
        NodeLoop.assumeIsolated {
            if hello.purpose == .seed { return backend.openSeed(for: hello.remoteAddress) }
            return unknownMember(hello).map { .refused($0) } ?? backend.openCopy(for: hello.id)
        }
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
            do { known = try request.decodeJSON(PeerRequest.self) } catch {
                return try ByteBuffer(json: PeerAnswer.refused(reason: PeerRefusal.unknownRequest.wireText))
            }
            return try ByteBuffer(json: await self.answer(known, from: hello))
        }
        return promise.futureResult
    }

    private func answer(_ request: PeerRequest, from hello: PeerHello) async -> PeerAnswer {
        if !hello.clusterID.isEmpty, hello.clusterID != identity.clusterID {
            return .refused(
                reason:
                    """
                    this is the cluster \(identity.clusterName) (\(identity.clusterID)), and \(hello.id) belongs to \
                    another one (\(hello.clusterID)); check the addresses in cluster.peers of \(hello.id)
                    """)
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
            if applicant.isPreview == true {
                do {
                    return await dispatcher.invitation(for: try await enrolment.bearers(ofSecret: applicant.secret))
                } catch {
                    return .refused(reason: "\(error)")
                }
            }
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
        return await dispatcher.answer(request)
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
        return name == subject
            ? nil
            : """
            the certificate is \(name)'s, and it asks for \(subject); check node.id and tls.certificate of the caller
            """
    }
}
