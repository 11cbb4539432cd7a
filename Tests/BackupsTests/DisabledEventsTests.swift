import ClusterCore
import Testing

@testable import Backups

@Suite struct DisabledEventsTests {
    @Test func aRestoreGetsWhatWasSwitchedOffThen() {
        var events = DisabledSQLEventHistory()
        events.record(.init(era: 0, after: LSN(10), names: []))
        events.record(.init(era: 0, after: LSN(50), names: ["shop.purge"]))
        events.record(.init(era: 1, after: LSN(40), names: ["shop.mail"]))
        #expect(events.names(at: LSN(9), era: 0) == nil)
        #expect(events.names(at: LSN(49), era: 0) == [])
        #expect(events.names(at: LSN(60), era: 0) == ["shop.purge"])
        #expect(events.names(at: LSN(45), era: 1) == ["shop.mail"])
    }
}
