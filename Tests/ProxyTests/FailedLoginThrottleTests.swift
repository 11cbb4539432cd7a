import Logging
import NIOCore
import Testing

@testable import Proxy

@Suite struct FailedLoginThrottleTests {
    @Test func manyWrongPasswordsFromOneAddressAreAnsweredLate() {
        var logins = FailedLoginThrottle()
        let logger = Logger(label: "quiet") { _ in SwiftLogNoOpLogHandler() }
        let start = NIODeadline.uptimeNanoseconds(1_000_000_000_000)
        func wait(_ address: String, after time: TimeAmount) -> TimeAmount {
            logins.count(from: address, logger, "denied", now: start + time).delay
        }
        for _ in 0..<FailedLoginThrottle.freePerMinute { #expect(wait("192.0.2.1", after: .zero) == .zero) }
        #expect(wait("192.0.2.1", after: .seconds(30)) == FailedLoginThrottle.delay)
        #expect(wait("192.0.2.2", after: .seconds(30)) == .zero)
        #expect(wait("192.0.2.1", after: .seconds(61)) == .zero)
    }
}
