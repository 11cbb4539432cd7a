import APIModel
import Config
import Foundation
import MariaDBClient
import MariaDBWire
import Platform
import WANLink

/// A temporary SQL account with which a command writes to the leader through the proxy. Without a proxy it connects to
/// the local database, which is writable only on the leader.
struct ClusterLogin {
    let login: SQLConfiguration

    static func make(_ configuration: Configuration) async throws -> ClusterLogin {
        let password = "Ws1-" + (0..<24).map { _ in String(UInt8.random(in: 0...255), radix: 16) }.joined()
        let request = RestoreAccountRequest(passwordHash: NativePassword.stored(password))
        let api = try LocalAPI(configuration)
        let answer = try await api.send(.post, "/cluster/restore-account", body: request, timeout: .seconds(60))
        var login = SQLConfiguration(
            address: configuration.sqlAddress,
            user: try api.decode(RestoreAccount.self, from: answer).user, password: password,
            connectTimeout: .seconds(30))
        if configuration.proxy.enabled, var address = PeerAddress(configuration.proxy.bindAddress) {
            if address.isWildcard { address.host = address.host == "::" ? "::1" : "127.0.0.1" }
            login.address = .tcp(host: address.host, port: address.port)
            if configuration.proxy.tlsRequired { login.tls = SQLConfiguration.TLS(verifiesServer: false) }
        } else {
            let session = try SQLSession(login)
            defer { session.close() }
            guard try session.query("SELECT \(SQLSession.isReadOnly)").scalar == "0" else {
                throw CommandFailure(
                    "this host does not lead, and has no proxy. Run the command on the leader's host, or set proxy.enabled = true"
                )
            }
        }
        return ClusterLogin(login: login)
    }

    /// Drops the temporary account. Safe to call from any thread.
    func end() {
        do throws(SQLError) {
            let session = try SQLSession(login)
            defer { session.close() }
            try session.query("DROP USER '\(login.user)'@'%'")
        } catch {
            let text = "the account \(login.user) is left behind, and is dropped by a later restore (\(error))\n"
            FileHandle.standardError.write(Data(text.utf8))
        }
    }
}
