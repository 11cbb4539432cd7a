import NIOCore
import NIOPosix

/// Socket options that detect dead TCP connections, for example after a power cut or when a firewall drops their
/// packets. By default Linux waits 15 minutes with data in flight, and two hours otherwise.
enum LineTuning {
    /// TCP socket option numbers from linux/tcp.h.
    private enum Option {
        static let keepIdle: CInt = 4
        static let keepInterval: CInt = 5
        static let keepCount: CInt = 6
        static let userTimeout: CInt = 18
    }

    /// TCP_USER_TIMEOUT: how long the database's host may leave sent data unacknowledged. It does not limit query time.
    static let silenceMillisecondsMax = 8_000

    /// Detects a dead database connection within seconds, with or without a command in flight.
    static func toDatabase(_ bootstrap: ClientBootstrap) -> ClientBootstrap {
        bootstrap
            .channelOption(.socketOption(.so_keepalive), value: 1)
            .channelOption(option(Option.keepIdle), value: 5)
            .channelOption(option(Option.keepInterval), value: 2)
            .channelOption(option(Option.keepCount), value: 3)
            .channelOption(option(Option.userTimeout), value: silenceMillisecondsMax)
    }

    /// Detects a dead client within a minute, which releases its locks. There is no user timeout, because a client may
    /// read its rows arbitrarily slowly.
    static func fromClients(_ bootstrap: ServerBootstrap) -> ServerBootstrap {
        bootstrap
            .childChannelOption(.socketOption(.so_keepalive), value: 1)
            .childChannelOption(option(Option.keepIdle), value: 30)
            .childChannelOption(option(Option.keepInterval), value: 5)
            .childChannelOption(option(Option.keepCount), value: 5)
    }

    /// Suspends or restores TCP_USER_TIMEOUT. A server may stop reading a large command or file, for example while it
    /// waits for a lock, and that would trigger the timeout.
    static func allowSilence(_ isAllowed: Bool, on channel: any Channel) {
        guard channel.remoteAddress?.ipAddress != nil else { return }
        _ = channel.setOption(option(Option.userTimeout), value: isAllowed ? 0 : silenceMillisecondsMax)
    }

    private static func option(_ number: CInt) -> ChannelOptions.Types.SocketOption {
        .tcpOption(NIOBSDSocket.Option(rawValue: number))
    }
}
