import HTTPTypes
import Hummingbird
import Logging
import NIOCore

/// The per-request state of the HTTP API. The peer's address comes from its socket, never from a header.
struct APIContext: RequestContext {
    var coreContext: CoreRequestContextStorage
    private(set) var peer: PeerAddress
    /// The peer's IP address.
    let address: String?
    /// The authenticated caller; nil until the access check has passed.
    var principal: Principal?
    /// The Unix user of a caller on this host.
    private(set) var localUser: LocalUser?
    let channel: any Channel

    init(source: ApplicationRequestContextSource) {
        coreContext = CoreRequestContextStorage(source: source)
        channel = source.channel
        peer = PeerAddress(source.channel.remoteAddress)
        address = source.channel.remoteAddress?.ipAddress
    }

    /// For a local connection, asks the kernel for the caller's Unix user and refines ``peer`` accordingly.
    mutating func identifyCaller(of request: Request) async {
        let isSocket = channel.localAddress?.pathname != nil
        guard isSocket || peer == .loopback else { return }
        localUser = await LocalUser(of: channel)
        if isSocket {
            if localUser?.ownsAgent == true { peer = .owner }
        } else if request.headers[.authorization] == nil, localUser?.number != 0 {
            let closes = request.headers[.connection]?.lowercased() == "close"
            do {
                if try WebServers.now(knowing: localUser).passOn(as: localUser, closes: closes) { peer = .webServer }
            } catch {
                // Without the process list, a reverse proxy cannot be ruled out, so the caller needs a token.
                peer = .elsewhere
            }
        }
    }
}
