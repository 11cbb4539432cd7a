import APIModel
import MariaDBWire
import Testing

@testable import MariaDBServer

@Suite struct ApplicationPasswordCheckTests {
    private func native(_ password: String) -> String {
        #""plugin":"mysql_native_password","authentication_string":"\#(NativePassword.stored(password))""#
    }

    /// The problem of the configured password `new`, with one account for each `Priv` column.
    private func problem(_ privileges: String...) -> Problem? {
        ApplicationPasswordCheck.problem(
            user: "shop", password: "new-secret", file: "/run/secrets/password",
            accounts: zip(["%", "localhost"], privileges).map { (host: $0, privileges: "{\($1)}") })
    }

    @Test func anotherPasswordIsNamedWithBothRemedies() throws {
        let found: Problem = try #require(problem(native("old-secret")))
        #expect(found.code == .passwordMismatch && found.reason.contains("/run/secrets/password"))
        #expect(found.sentence.contains("earlier password back") && found.sentence.contains("ALTER USER `shop`@`%`"))
        #expect(!found.sentence.contains("new-secret"))
        #expect(problem(native("old-secret") + #","auth_or":[{\#(native("older"))},{}]"#) != nil)
    }

    @Test func oneWayToLogInIsEnough() {
        #expect(problem(native("new-secret")) == nil)
        #expect(problem(native("old-secret"), native("new-secret")) == nil)
        #expect(problem(native("old-secret") + #","auth_or":[{\#(native("new-secret"))},{}]"#) == nil)
        #expect(problem(native("new-secret") + #","auth_or":[{\#(native("old-secret"))},{}]"#) == nil)
    }

    @Test func whatCannotBeComparedIsNoProblem() {
        #expect(problem() == nil)
        #expect(problem(#""plugin":"ed25519","authentication_string":"key""#) == nil)
        #expect(problem("not JSON") == nil)
    }
}
