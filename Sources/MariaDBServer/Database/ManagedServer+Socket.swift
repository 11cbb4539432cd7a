import Config
import Foundation
import Glibc
import Logging
import MariaDBClient
import Platform

extension ManagedServer {
    /// Makes the agent's own socket path a link to `database.socket`. A link in the other direction would lead clients into the data
    /// directory, which they may not enter.
    ///
    /// - Returns: the options to start with. An unusable `database.socket` is left out, so that it never keeps the server down.
    func linkingSocket() throws -> ServerOptions {
        var options = options
        try DurableFile.remove(paths.socket)
        guard let socket = options.socket, Self.resolvingFolder(socket) != Self.resolvingFolder(paths.socket) else {
            return options
        }
        if let problem = Self.folderProblem(ofSocket: socket)
            ?? (Self.isInUse(socket) ? "another server listens there" : nil)
        {
            logger.error("MariaDB cannot listen on database.socket: \(problem). It listens on \(paths.socket) instead")
            options.socket = nil
        } else {
            try DurableFile.makeLink(at: paths.socket, to: socket)
        }
        return options
    }

    package static func folderProblem(ofSocket socket: String) -> String? {
        let folder = URL(filePath: socket).deletingLastPathComponent().path
        return access(folder, W_OK | X_OK) == 0 ? nil : "\(folder) is missing, or the agent's user cannot write to it"
    }

    private static func resolvingFolder(_ path: String) -> String {
        let url = URL(filePath: path)
        return url.deletingLastPathComponent().resolvingSymlinksInPath().path + "/" + url.lastPathComponent
    }

    private static func isInUse(_ socket: String) -> Bool {
        let cannotConnect: UInt32 = 2002
        do throws(SQLError) {
            try SQLSession(SQLConfiguration(address: .unix(socket), user: AgentAccount.name)).close()
        } catch {
            return error.errno != cannotConnect
        }
        return true
    }
}
