import ClusterCore
import NIOCore

/// Connections in the direction that a firewall or NAT has closed. (Decision 61)
extension PeerNetwork {
    /// The route by which `peer` connects to this node on request; nil unless it is connected, and can do that.
    func callbackRoute(from peer: NodeNumber) -> PeerRoute? {
        guard listener.controlConnection(from: peer)?.welcome?.features.contains(.callbacks) == true else { return nil }
        return callbackRoute { $0.controlConnection(from: peer) }
    }

    /// The route to a node that has invited this one. Anyone with a certificate can claim any address in an
    /// invitation, so a running member never uses one.
    func invitationRoute(to address: String) -> PeerRoute? {
        guard delegate == nil, listener.invitation(from: address) != nil else { return nil }
        return callbackRoute { $0.invitation(from: address) }
    }

    private func callbackRoute(on carrier: @escaping @Sendable (PeerListener) -> PeerConnection?) -> PeerRoute {
        .callback { [self] timeout in
            eventLoop.flatSubmit { [self] in listener.callbacks.request(on: carrier(listener), timeout: timeout) }
        }
    }

    /// Answers a peer's request for a callback, by opening a connection that the listener then treats as incoming.
    func callBack(_ request: PeerFrame, at address: PeerAddress) {
        let preamble: CallbackPreamble = CallbackPreamble(token: Array(request.payload.readableBytesView))
        TCPConnector.open(.direct(address), on: eventLoop, timeout: configuration.limits.timeout).assumeIsolated()
            .whenSuccess { [self] channel in
                channel.writeAndFlush(preamble.bytes, promise: nil)
                // After any failure here, the peer's request times out, and it asks again.
                if isClosed || (try? listener.accept(channel)) == nil { channel.close(promise: nil) }
            }
    }

    /// Keeps offering callbacks to hosts that cannot dial this node. Call it once, on the event loop.
    ///
    /// - Parameter ownAddress: The address by which those hosts name this node.
    public func invite(_ addresses: [PeerAddress], as id: String, at ownAddress: String) {
        eventLoop.assertInEventLoop()
        var hello: PeerHello = PeerHello(purpose: .invitation, clusterID: "", number: nil, id: id, to: nil)
        hello.advertisedAddress = ownAddress
        inviters = addresses.map { PeerInviter($0, hello: hello, network: self) }
        for inviter in inviters { inviter.dial() }
    }

    /// Opens a ``PeerConnectionPurpose/seed`` tunnel to the node at `address`, once it has invited this one.
    public func openSeedTunnel(
        invitedBy address: PeerAddress, as id: String, handler: any ChannelHandler & Sendable
    ) -> EventLoopFuture<any Channel> {
        awaitInvitation(from: address.description, until: .now() + configuration.limits.timeout * 2).flatMap {
            self.configuration.openSeedTunnel(by: $0, as: id, handler: handler, on: self.eventLoop)
        }
    }

    private func awaitInvitation(from address: String, until deadline: NIODeadline) -> EventLoopFuture<PeerRoute> {
        eventLoop.flatSubmit { [self] in
            if let route = invitationRoute(to: address) { return eventLoop.makeSucceededFuture(route) }
            guard .now() < deadline else {
                return eventLoop.makeFailedFuture(
                    PeerNetworkError(
                        .cannotConnect, "it has not connected to this host", remedy: "add this host to its link.invite")
                )
            }
            return eventLoop.flatScheduleTask(in: .milliseconds(100)) {
                self.awaitInvitation(from: address, until: deadline)
            }.futureResult
        }
    }
}
