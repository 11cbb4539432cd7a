import MariaDBClient
import Platform
import Testing
import WANLink

@testable import Galera

@Suite struct RefusedAgentLoginTests {
    private func findings(_ errnos: UInt32...) -> [String] {
        let failures: [(address: PeerAddress, error: SQLError)] = errnos.enumerated().map {
            (PeerAddress(host: "a\($0 + 1)", port: 3306), SQLError(kind: .connect, errno: $1, message: ""))
        }
        return RefusedAgentLogin.checks(failures, user: "wolfscale").map(\.message)
    }

    @Test func onlyADeniedLoginBlamesThePassword() throws {
        #expect(findings(2002).isEmpty)
        let found: [String] = findings(1045, 2002, 1045)
        try #require(found.count == 1)
        #expect(found[0].contains("refused by a1:3306, a3:3306;") && found[0].contains("`wolfscale bridge prepare`"))
    }
}
