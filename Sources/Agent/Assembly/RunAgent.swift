import AccessControl
import ClusterCore
import Config
import Foundation
import Logging
import MariaDBClient
import MariaDBWire
import NIOCore
import NIOPosix
import Platform
import ReplicatedLog
import ServiceLifecycle
import UnixSignals
import WANLink

/// How a new node enters a cluster. An existing member always resumes.
package enum StartMode: Sendable, Equatable {
    /// Makes a new cluster with this node as its first member.
    case bootstrap
    /// Joins through the member at `host:port`. A token first obtains a certificate.
    case join(String, JoinToken? = nil)
    /// Resumes an existing membership, or else joins through `cluster.peers`.
    case resume
}

/// Runs the agent until it is stopped or fails.
///
/// - Parameter stopsOnHangup: SIGHUP stops an agent that runs in a terminal. Otherwise it reloads certificates and
///   keys.
package func runAgent(configuration: Configuration, mode: StartMode, stopsOnHangup: Bool = false) async throws {
    if !stopsOnHangup { ReloadSignal.trap() }
    AllocatorTuning.apply()
    ProcessMetrics.begin()
    let logger = Logger(label: "wolfscale")
    let agent = try await AgentAssembly(configuration: configuration, logger: logger).assemble(mode)
    // Services stop in reverse order, so the API refuses new requests before the node hands leadership over.
    var services: [ServiceGroupConfiguration.ServiceConfiguration] = [.init(service: agent.service)]
    if let api = agent.api {
        services.append(.init(service: api, failureTerminationBehavior: .gracefullyShutdownGroup))
    }
    if let proxy = agent.proxy {
        services.append(.init(service: proxy, failureTerminationBehavior: .gracefullyShutdownGroup))
    }
    let group = ServiceGroup(
        configuration: .init(
            services: services,
            gracefulShutdownSignals: [.sigterm, .sigint] + (stopsOnHangup ? [.sighup] : []), logger: logger))
    try await group.run()
}

/// The node as a service: it runs until the shutdown, or until its log fails.
final class NodeService: Service {
    let node: Node
    /// Holds the data directory's lock while the node runs.
    private let directory: DataDirectory
    private let failures: AsyncStream<String>
    private let readiness: ServiceReadiness

    init(node: Node, directory: DataDirectory, failures: AsyncStream<String>, readiness: ServiceReadiness) {
        self.node = node
        self.directory = directory
        self.failures = failures
        self.readiness = readiness
    }

    func run() async throws {
        readiness.reached(.node)
        let failures = failures
        let failed = await withGracefulShutdownHandler {
            await withTaskGroup(of: String?.self) { group in
                group.addTask {
                    for await error in failures { return error }
                    return nil
                }
                group.addTask {
                    try? await gracefulShutdown()
                    return nil
                }
                defer { group.cancelAll() }
                return await group.next() ?? nil
            }
        } onGracefulShutdown: {
            SystemdNotifier.send("STOPPING=1\nSTATUS=handing over")
        }
        if let failed {
            await node.fail(failed)
            throw AgentError(failed)
        }
        await node.stop()
    }
}
