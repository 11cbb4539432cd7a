import HTTPTypes
import Hummingbird
import Logging
import NIOCore

/// What belongs to one request. The peer's address comes from its socket, never from a header.
struct APIContext: RequestContext {
    var coreContext: CoreRequestContextStorage
    private(set) var peer: PeerAddress
    /// The peer's, without its port.
    let address: String?
    /// Set once it is known whose request it is.
    var principal: Principal?
    /// Of a caller on this machine.
    private(set) var localUser: LocalUser?
    let channel: any Channel

    init(source: ApplicationRequestContextSource) {
        coreContext = CoreRequestContextStorage(source: source)
        channel = source.channel
        peer = PeerAddress(source.channel.remoteAddress)
        address = source.channel.remoteAddress?.ipAddress
    }

    /// Asks the kernel who calls, if that is somebody on this machine.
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
                // It may be a web server, so it needs a token.
                peer = .elsewhere
            }
        }
    }
}
