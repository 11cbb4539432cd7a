import ClusterCore
import Config
import MariaDBWire
import Platform
import WANLink

/// Who may fetch the log from the relay: at most one channel at a time. Each start of a channel makes a new login and ends the one
/// before, so a node that held the channel earlier gets nothing any more, whatever it still believes. (B1)
@NodeLoop
final class RelayGrant {
    let server: BinlogServer
    /// Where the Galera nodes reach the relay.
    private let address: PeerAddress
    private let settings: Configuration.Relay
    private var count: UInt64 = 0

    init(server: BinlogServer, address: PeerAddress, settings: Configuration.Relay) {
        self.server = server
        self.address = address
        self.settings = settings
    }

    /// Ends what was granted: nobody can log in.
    func revoke() {
        server.credentials = makeCredentials()
        server.disconnectAll()
    }

    /// The login for the next channel.
    func grant() -> ChannelControl.Primary {
        revoke()
        let login = server.credentials
        return ChannelControl.Primary(
            host: address.host, port: address.port, user: login.user, password: login.password,
            tls: settings.tls, authorities: settings.tlsCA)
    }

    private func makeCredentials() -> Credentials {
        count += 1
        let secret = (0..<24).map { _ in UInt8.random(in: 0...255) }
        return Credentials(user: "wolfscale_\(count)", password: secret.hex)
    }
}
