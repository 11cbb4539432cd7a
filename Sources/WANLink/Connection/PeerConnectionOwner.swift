/// Callbacks from a ``PeerConnection``, all on its event loop.
protocol PeerConnectionOwner: AnyObject {
    /// Decides whether to accept an incoming connection, given its hello.
    func connection(_ connection: PeerConnection, judge hello: PeerHello) -> HelloCheck.Verdict
    /// Validates the peer's handshake reply. Returns the reason to reject it, or nil.
    func connection(_ connection: PeerConnection, judge welcome: Welcome) -> String?
    /// The handshake has completed. On an accepted connection, ``PeerConnection/hello`` identifies the peer.
    func connectionEstablished(_ connection: PeerConnection)
    /// Delivers a received frame, other than a handshake or keepalive frame.
    func connection(_ connection: PeerConnection, received frame: Frame)
    /// The connection's send queue has drained to half of its limit.
    func connectionWritable(_ connection: PeerConnection)
    /// Called once when the connection closes for any reason, if its channel was ever active.
    func connectionClosed(_ connection: PeerConnection, reason: String)
}

/// An owner implements the handshake callback for its own side only. The defaults refuse the other side's message.
extension PeerConnectionOwner {
    func connection(_ connection: PeerConnection, judge hello: PeerHello) -> HelloCheck.Verdict {
        .refusal("this side dialled")
    }

    func connection(_ connection: PeerConnection, judge welcome: Welcome) -> String? { "this side was dialled" }
    func connectionWritable(_ connection: PeerConnection) {}
}
