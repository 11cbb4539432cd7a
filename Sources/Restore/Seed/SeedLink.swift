import AccessControl
import ClusterCore
import Config
import DataTransfer
import Foundation
import Galera
import Logging
import NIOCore
import NIOPosix
import Platform
import WANLink

/// The way from a host that is being seeded to the primary site's agent.
package struct SeedLink: Sendable {
    struct Answer {
        let bridge: String
        let settings: SiteServerSettings
        let position: GTIDPosition?
        /// Whether a ``CopyClaim`` ends the stream.
        let sendsClaim: Bool
    }

    let address: PeerAddress
    private let id: String
    private let network: PeerNetwork.Configuration
    /// Accepts the agent's connections if this host cannot dial it.
    private let listener: PeerNetwork?

    /// - Parameters:
    ///   - token: Obtains a certificate for this command alone, which is kept in `directory`.
    ///   - configuration: That of this site's agent, whose certificate is used if there is no token.
    ///   - listenAddress: Where the agent connects to this host, which its `link.invite` lists.
    package init(
        to address: PeerAddress, token: JoinToken?, configuration: Configuration?, directory: String,
        listenAddress: PeerAddress? = nil
    )
        async throws
    {
        let logger: Logger = Logger(label: "wolfscale")
        var own: Configuration = Configuration()
        (own.node.id, own.node.dataDirectory) = ("seed", directory)
        if let token {
            try await CertificateEnrolmentClient(configuration: own, clock: SystemClock(), logger: logger)
                .run(through: address.description, token: token)
        } else if let configuration, !own.usesTLS {
            _ = try SharedSecretCertificates(configuration)?.install(now: Date())
            own = configuration
        }
        var network: PeerNetwork.Configuration = own.peerNetwork(logger: logger)
        if own.usesTLS { network.security = try PeerTLSContexts(TLSLoader.load(own.tlsFiles, node: own.node.id)) }
        if let listenAddress {
            (network.bindHost, network.bindPort) = (listenAddress.host, listenAddress.port)
            listener = try await PeerNetwork.start(
                network, identity: nil, on: MultiThreadedEventLoopGroup.singleton.next()
            ).get()
        } else {
            listener = nil
        }
        (self.address, id, self.network) = (address, own.node.id, network)
    }

    /// Sends a request on a new connection, which the caller closes. Throws a `CLIError` if the agent refuses. Blocks.
    func ask(_ request: SeedRequest) throws -> (answer: Answer, reader: BlockingChannelReader, channel: any Channel) {
        let reader: BlockingChannelReader = BlockingChannelReader()
        let opening: EventLoopFuture<any Channel> =
            listener?.openSeedTunnel(invitedBy: address, as: id, handler: reader)
            ?? network.openSeedTunnel(
                to: address, as: id, handler: reader, on: MultiThreadedEventLoopGroup.singleton.next())
        let channel: any Channel = try opening.wait()
        channel.writeAndFlush(ByteBuffer(bytes: try JSONLine.encode(request)), promise: nil)
        let reply: SeedReply? = try JSONLine.read(from: reader, bytesMax: SeedRequest.bytesMax)
        if case .accepted(let bridge, let settings, let position, let sendsClaim)? = reply {
            let answer: Answer = Answer(
                bridge: bridge, settings: SiteServerSettings(settings), position: position?.position,
                sendsClaim: sendsClaim == true)
            return (answer, reader, channel)
        }
        channel.close(promise: nil)
        if case .refused(let reason)? = reply { throw CLIError("\(address) refuses: \(reason)") }
        throw DataTransferError("the connection was closed")
    }

    /// Like ``ask(_:)``, with advice on a connection that fails.
    func askFirst(_ request: SeedRequest) throws -> (
        answer: Answer, reader: BlockingChannelReader, channel: any Channel
    ) {
        do { return try ask(request) } catch let error as CLIError { throw error } catch {
            let credentials: String =
                network.security == nil
                ? ". If it uses TLS, run `wolfscale cert token` there, and add --token here" : ""
            throw CLIError(
                "cannot ask \(address): \(error). Check that this is the port for members (7654 by default) of an agent "
                    + "that runs this release\(credentials)")
        }
    }
}

/// The stream of a physical copy from the primary site. A read waits through outages of the link.
final class SeedDownload: BlockingByteReader {
    let answer: SeedLink.Answer
    private let link: SeedLink
    private let id: String = UUID().uuidString
    private let report: (String) -> Void
    private var connection: (reader: BlockingChannelReader, channel: any Channel)
    private var offset: UInt64 = 0

    /// The agent discards the copy after this long.
    private static let outageMax: Duration = .seconds(3_600)
    private static let reconnectPauseSeconds: TimeInterval = 0.5

    init(over link: SeedLink, report: @escaping (String) -> Void) throws {
        let (answer, reader, channel) = try link.askFirst(.copy(id: id, offset: 0))
        (self.answer, self.link, self.report, connection) = (answer, link, report, (reader, channel))
    }

    func close() { connection.channel.close(promise: nil) }

    func read(exactly count: Int) throws -> [UInt8] {
        var bytes: [UInt8] = []
        while bytes.count < count {
            // A lost connection ends the stream early, with an error or without.
            let more: [UInt8] = (try? connection.reader.read(exactly: count - bytes.count)) ?? []
            bytes = bytes.isEmpty ? more : bytes + more
            offset += UInt64(more.count)
            if bytes.count < count { try reconnect() }
        }
        return bytes
    }

    private func reconnect() throws {
        close()
        report("the link is down; the copy resumes when it is back")
        let deadline: ContinuousClock.Instant = .now + Self.outageMax
        while true {
            Thread.sleep(forTimeInterval: Self.reconnectPauseSeconds)
            do {
                let (_, reader, channel) = try link.ask(.copy(id: id, offset: offset))
                return connection = (reader, channel)
            } catch let error as CLIError { throw error } catch {
                guard .now < deadline else {
                    throw CLIError(
                        """
                        \(link.address) has been unreachable for an hour: \(error). Restore the link to that agent, \
                        and run the command again
                        """)
                }
            }
        }
    }
}
