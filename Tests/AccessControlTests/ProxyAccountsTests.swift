import LabSupport
import MariaDBClient
import Proxy
import Testing

@testable import AccessControl

@Suite struct ProxyAccountsTests {
    /// The server's table of accounts is in utf8mb3.
    @Test(arguments: [("root", true), ("caf\u{E9}", false), ("\u{1F600}", false)])
    func anyNameMayBeAskedFor(name: String, isKnown: Bool) async throws {
        let server = try await SharedServer.server()
        let accounts = ProxyAccountLoader(SQLConfiguration(address: .unix(server.socket), user: "root"))
        // A new server has anonymous accounts, which fit everybody.
        let anonymous = try await accounts.accounts(named: "nobody").count
        #expect((try await accounts.accounts(named: name).count > anonymous) == isKnown)
    }

    @Test(arguments: [
        ("ed25519", "AQI", [1, 2] as [UInt8]), ("parsec", "P2:AQID:BAU", [80, 2, 1, 2, 3, 4, 5]), ("pam", "AQI", []),
    ])
    func keysOfPasswords(plugin: String, text: String, key: [UInt8]) {
        let account = ProxyAccount(
            host: "%", user: "a", privileges: #"{"plugin":"\#(plugin)","authentication_string":"\#(text)"}"#)
        #expect((account?.passwordKey ?? []) == key)
    }
}
