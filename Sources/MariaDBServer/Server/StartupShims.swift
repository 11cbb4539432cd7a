import ClusterCore
import Config
import Logging
import NIOPosix
import Platform

package struct PreviousServer {
    let paths: ServerPaths
    let logger: Logger
    package init(paths: ServerPaths, logger: Logger) { (self.paths, self.logger) = (paths, logger) }
    package func waitUntilGone() async {
        await ServerProcess.waitIfExiting(pidFile: paths.pidFile, clock: SystemClock(), logger: logger)
    }
}

package struct DatabaseAssembly {
    let make: (NodeNumber) throws -> AttachedServer?
    package init(configuration: Configuration, threads: NIOThreadPool, logger: Logger) {
        make = { try AttachedServer(configuration, number: $0, clock: SystemClock(), threads: threads, logger: logger) }
    }
    package func attachedServer(number: NodeNumber) throws -> AttachedServer? { try make(number) }
}
